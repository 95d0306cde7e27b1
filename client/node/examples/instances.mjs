// A chat on three instances without a broker process. Open the printed pages, write, and kill one of the instances.
//
//   npm install ./packages/npm/*.tgz express socket.io @socket.io/redis-adapter
//   node instances.mjs

import { fork } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { fileURLToPath } from 'node:url';

const first = Number(process.env.PORT ?? 3000);
const addresses = (process.env.PEERS ?? '127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003').split(',');
const SECRET = randomBytes(32).toString('hex');

for (const [index, PEER_ADDR] of addresses.entries()) {
  const env = { ...process.env, NAME: `instance-${index}`, PORT: String(first && first + index), PEER_ADDR, PEERS: addresses.join(), SECRET };
  const child = fork(fileURLToPath(new URL('express.mjs', import.meta.url)), { env });
  console.log(`instance-${index} is process ${child.pid}`);
}
