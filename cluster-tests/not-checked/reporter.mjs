// Node's reporter `spec`, which also passes each skipped test to ../not-checked.sh. A reason of the form `name: what is missing` names the check.

import { spawnSync } from 'node:child_process';
import { Readable } from 'node:stream';
import { spec } from 'node:test/reporters';
import { fileURLToPath } from 'node:url';

const RECORDER = fileURLToPath(new URL('../not-checked.sh', import.meta.url));

async function* recordSkips(events) {
  for await (const event of events) {
    const reason = ['test:pass', 'test:fail'].includes(event.type) && (event.data.skip || event.data.todo);
    if (reason) {
      const skip = /^([a-z-]+): (.*)/.exec(reason)?.slice(1) ?? [event.data.name, reason === true ? 'no reason given' : reason];
      const { status } = spawnSync(RECORDER, skip, { stdio: 'inherit' });
      if (status !== 0) process.exitCode = 1;
    }
    yield event;
  }
}

export default async function* report(events) {
  yield* Readable.from(recordSkips(events)).compose(new spec());
}
