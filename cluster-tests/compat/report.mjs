// Prints the compatibility tables from results/compat.json:
//
//   node report.mjs                    prints it
//   node report.mjs --check PAGE.md  fails if the text between the markers in the file differs from it
//   node report.mjs --write PAGE.md  replaces the text between the markers

import { readFileSync, writeFileSync } from 'node:fs';

const BEGIN = '<!-- compat:begin -->';
const END = '<!-- compat:end -->';
const COLUMNS = { classic: 'classic', static: 'sharded static', dynamic: 'sharded dynamic', 'dynamic-private': 'sharded dynamic-private' };

const STREAMS = '@socket.io/redis-streams-adapter';

/** Explains the last table: see three-nodes.test.mjs. */
const ON_THREE_NODES = `### On three nodes

Socket.IO servers are on different nodes of a cluster. ioredis 6 with RESP3 and node-redis 4 run the same features as above. With every
client of the table, the tests kill a follower under traffic (SIGKILL), kill the leader, and restart all nodes one after the other.

- Servers on the other nodes get every message once and in order.
- Servers on the killed node reconnect, and all features work again.
- No server process ends, and no \`fetchSockets\` or \`serverSideEmit\` that starts after the change of the view times out.

With node-redis, handle \`unhandledRejection\`, with any broker: when its server dies, node-redis rejects commands without a reply, and the
adapters do not catch all of these errors. Node.js then ends the process. The tests therefore send no such command to the killed node with
node-redis. ioredis and Carillon's client send them again.`;

/** A bug of the client that occurs with any broker. */
const WITH_IOREDIS_5 = `With ioredis 5, wait for \`ready\` before clients connect. In the mode \`dynamic-private\` it otherwise drops its own subscriptions
(redis/ioredis#2037).`;

/** Explains the table of through-sidecar.sh. */
const THROUGH_A_SIDECAR = `### Through a sidecar

The tests with one node run again with \`carillon sidecar\` between the clients and the broker. A row covers all modes of the package.
Clients of Sentinel or Cluster are left out: a sidecar is a standalone server.`;

const results = JSON.parse(readFileSync(new URL('./results/compat.json', import.meta.url), 'utf8'));
const rows = results.filter((row) => !row.sidecar);
const mark = (row) => (row === undefined ? '–' : row.pass ? '✅' : '❌');
const line = (cells) => `| ${cells.join(' | ')} |`;
const table = (head, body) => [line(head), line(head.map(() => '---')), ...body.map(line)].join('\n');

/** Library × mode of @socket.io/redis-adapter, for results with this number of nodes. Empty without results. */
function matrix(nodes) {
  const ofAdapter = rows.filter((row) => row.adapter?.startsWith('@socket.io/redis-adapter') && row.nodes === nodes);
  if (ofAdapter.length === 0) return '';
  const nameOf = (row) => `${row.package} ${row.version}, ${row.protocol}`;
  const columnOf = (row) => row.mode || 'classic';
  const names = [...new Set(ofAdapter.map(nameOf))];
  return table(
    ['client', ...Object.values(COLUMNS)],
    names.map((name) => [
      name,
      ...Object.keys(COLUMNS).map((column) => mark(ofAdapter.find((row) => nameOf(row) === name && columnOf(row) === column))),
    ]),
  );
}

/** Library × options of @socket.io/redis-streams-adapter. */
function streams() {
  const ofAdapter = rows.filter((row) => row.adapter?.startsWith(STREAMS));
  if (ofAdapter.length === 0) return '';
  const nameOf = (row) => `${row.package} ${row.version}, ${row.protocol}`;
  const columnOf = (row) => [row.adapter.slice(STREAMS.length + 1), row.mode].filter(Boolean).join(', ');
  const columns = [...new Set(ofAdapter.map(columnOf))].sort();
  const body = [...new Set(ofAdapter.map(nameOf))].map((name) => [
    name,
    ...columns.map((column) => mark(ofAdapter.find((row) => nameOf(row) === name && columnOf(row) === column))),
  ]);
  return table([`client, with ${STREAMS}`, ...columns], body);
}

/** All other packages, one line each. */
function others() {
  const rest = rows.filter((row) => !row.adapter?.startsWith('@socket.io/redis-adapter') && !row.adapter?.startsWith(STREAMS));
  return table(
    ['package', 'with', 'works'],
    rest.map((row) => [`${row.package} ${row.version}`, [row.adapter, row.mode, row.protocol].filter(Boolean).join(', '), mark(row)]),
  );
}

/** One line for each package. A client library has one for each adapter and protocol. */
function throughSidecar() {
  const tested = results.filter((row) => row.sidecar);
  if (tested.length === 0) return '';
  const nameOf = (row) => {
    const [adapter] = /^@socket\.io\S+/.exec(row.adapter) ?? [];
    return `${row.package} ${row.version}${adapter ? `, ${row.protocol}, with ${adapter}` : ''}`;
  };
  const passes = (name) => tested.every((row) => nameOf(row) !== name || row.pass);
  const body = [...new Set(tested.map(nameOf))].map((name) => [name, mark({ pass: passes(name) })]);
  return `${THROUGH_A_SIDECAR}\n\n${table(['package', 'works'], body)}`;
}

const onThreeNodes = matrix(3);
const report = [matrix(), WITH_IOREDIS_5, streams(), others(), onThreeNodes && `${ON_THREE_NODES}\n\n${onThreeNodes}`, throughSidecar()]
  .filter(Boolean)
  .join('\n\n');
const [action, file] = process.argv.slice(2);
if (!action) {
  console.log(report);
} else {
  const text = readFileSync(file, 'utf8');
  const [begin, end] = [text.indexOf(BEGIN), text.indexOf(END)];
  if (begin < 0 || end < begin) throw new Error(`${file} needs a line ${BEGIN} and after it a line ${END}`);
  const current = text.slice(begin + BEGIN.length, end).trim();
  if (action === '--write') {
    writeFileSync(file, `${text.slice(0, begin + BEGIN.length)}\n${report}\n${text.slice(end)}`);
  } else if (action === '--check') {
    // A run with the main clients has only some of the rows.
    const hasEachLine = report.split('\n').every((row) => current.split('\n').includes(row));
    if (process.env.COMPAT_CLIENTS === 'main' ? !hasEachLine : current !== report) {
      console.error(`the tables in ${file} differ from the test results: run run.sh with all clients, then 'node report.mjs --write ${file}'`);
      process.exitCode = 1;
    }
  } else {
    throw new Error(`unknown argument ${action}: there are --check FILE and --write FILE`);
  }
}
