// What a sidecar costs, beside HAProxy in TCP mode with one thread and beside no proxy. Needs `haproxy`, `redis-benchmark`, and an idle machine.
//
//   node cluster-tests/measure/sidecar-cost.mjs [--rounds 5] [--seconds 5] [--rate 2000] [--subscribers 10] [--reconnects 1000000]
//
// With `--servers 100`, it measures only the sidecar of a host, at `--rate`: each server has a publisher and a subscriber.
// `--rounds 0` or `--reconnects 0` leaves out that part. CARILLON_BIN names another binary than target/release/carillon.

import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs, promisify } from 'node:util';
import { bench, publishOnce } from './benchmark.mjs';
import { Broker } from '../compat/lib/broker.mjs';
import { freePort } from '../compat/lib/ports.mjs';
import { Program } from '../compat/lib/program.mjs';
import { Sidecar } from '../compat/lib/sidecar.mjs';

const DEFAULTS = { rounds: 5, seconds: 5, rate: 2_000, subscribers: 10, reconnects: 1_000_000, servers: 0 };
/** Messages in flight at full speed. */
const PIPELINE = 64;
const CHANGES = [
  { clients: 50, pipeline: 1, count: 20_000 },
  { clients: 4, pipeline: PIPELINE, count: 128_000 },
];
const RECONNECTING_CLIENTS = 16;
const MEMORY_SAMPLES = 10;

const run = promisify(execFile);
const printRow = (...cells) => console.log(`| ${cells.join(' | ')} |`);

function printHead(title, ...cells) {
  console.log(`\n${title}\n`);
  printRow(...cells);
  printRow(...cells.map(() => '---'));
}

function readSettings() {
  const { values } = parseArgs({ options: Object.fromEntries(Object.keys(DEFAULTS).map((name) => [name, { type: 'string' }])) });
  const settings = { ...DEFAULTS };
  for (const [name, text] of Object.entries(values)) {
    if (!/^\d+$/.test(text)) throw new Error(`--${name} needs a whole number, not '${text}'`);
    settings[name] = Number(text);
  }
  return settings;
}

/** The median, with the lowest and the highest value. */
function spread(values, digits) {
  const sorted = values.toSorted((one, other) => one - other);
  const median = (sorted[Math.floor((sorted.length - 1) / 2)] + sorted[Math.floor(sorted.length / 2)]) / 2;
  return `${median.toFixed(digits)} (${sorted[0].toFixed(digits)} to ${sorted.at(-1).toFixed(digits)})`;
}

/** Resident memory in MiB: all of it, and the part that is not a mapped file such as the program's code. */
function memory({ pid }) {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  return ['VmRSS', 'RssAnon'].map((field) => (new RegExp(`${field}:\\s+(\\d+)`).exec(status)[1] / 1024).toFixed(1));
}

function printMemory(title, paths) {
  printHead(title, 'proxy', 'resident memory, MiB', 'anonymous');
  for (const name of ['HAProxy', 'sidecar']) printRow(name, ...memory(paths[name]));
}

async function startHaproxy(folder, target) {
  const [port, file] = [await freePort(), join(folder, 'haproxy.cfg')];
  const timeouts = ['connect', 'client', 'server'].map((name) => `timeout ${name} 1h`);
  const proxy = ['listen broker', 'mode tcp', ...timeouts, `bind 127.0.0.1:${port}`, `server node 127.0.0.1:${target}`];
  writeFileSync(file, ['global', 'nbthread 1', 'maxconn 2000', ...proxy, ''].join('\n'));
  const haproxy = new Program('haproxy', ['-db', '-f', file]);
  await haproxy.started(() => publishOnce(port).catch(() => false));
  return Object.assign(haproxy, { port });
}

/** One round, which measures the process that has the port. */
async function measure({ port, pid }, flags) {
  return (await bench([port], ['--pids', pid, ...flags])).median;
}

async function compare(title, paths, { rounds, seconds, subscribers }, flags) {
  const names = Object.keys(paths);
  const results = [];
  for (let round = 0; round < rounds; round += 1) {
    const result = {};
    for (const name of round % 2 === 0 ? names : names.toReversed()) {
      result[name] = await measure(paths[name], ['--seconds', seconds, '--subscribers', subscribers, ...flags]);
    }
    results.push(result);
  }
  printHead(`${title}, ${subscribers} subscribers`, 'path', 'deliveries a second', 'processor time of the proxy for a delivery, µs', 'median latency, µs');
  for (const name of names) {
    const of = (figure, digits) => spread(results.map((result) => result[name][figure]), digits);
    printRow(name, of('delivered_per_s', 0), name === 'direct' ? '–' : of('cpu_us_per_delivered', 3), of('p50_us', 0));
  }
  const ratios = results.map(({ sidecar, HAProxy }) => sidecar.cpu_us_per_delivered / HAProxy.cpu_us_per_delivered);
  console.log(`\nprocessor time, sidecar ÷ HAProxy: ${spread(ratios, 2)}`);
  console.log(`median latency, sidecar − direct: ${spread(results.map(({ sidecar, direct }) => sidecar.p50_us - direct.p50_us), 0)} µs`);
}

/** The sidecar's changes have a session, and those through HAProxy are plain. */
async function compareChanges({ sidecar, HAProxy }, { rounds }) {
  printHead('INCR a second', 'connections', 'in flight on each', 'sidecar', 'sidecar ÷ HAProxy');
  for (const { clients, pipeline, count } of CHANGES) {
    const rate = async ({ port }) => {
      const { stdout } = await run('redis-benchmark', ['-p', port, '-c', clients, '-P', pipeline, '-n', count, '-t', 'incr', '--csv'].map(String));
      return Number(stdout.trim().split('","').at(-7));
    };
    const [rates, ratios] = [[], []];
    for (let round = 0; round < rounds; round += 1) {
      rates.push(await rate(sidecar));
      ratios.push(rates.at(-1) / (await rate(HAProxy)));
    }
    printRow(clients, pipeline, spread(rates, 0), spread(ratios, 2));
  }
}

async function reconnect(sidecar, broker, count) {
  printHead('Clients that connect, publish and close', 'clients', 'seconds', 'sidecar, MiB', 'anonymous', 'node, MiB', 'anonymous');
  const began = performance.now();
  let started = 0;
  for (let sample = 0; sample <= MEMORY_SAMPLES; sample += 1) {
    const client = async () => {
      while (started < (count * sample) / MEMORY_SAMPLES) {
        started += 1;
        await publishOnce(sidecar.port);
      }
    };
    await Promise.all(Array.from({ length: RECONNECTING_CLIENTS }, client));
    printRow(started, Math.round((performance.now() - began) / 1_000), ...memory(sidecar), ...memory(broker));
  }
}

const settings = readSettings();
const { stdout: version } = await run('haproxy', ['-v']).catch((cause) => {
  throw new Error('haproxy does not run: install it, on Debian with apt-get install haproxy', { cause });
});
console.log(`${version.split(' - ')[0]}; ${JSON.stringify(settings)}; median of the rounds (lowest to highest)`);

const broker = await Broker.start();
const folder = mkdtempSync(join(tmpdir(), 'carillon-sidecar-cost-'));
const paths = { direct: broker };
try {
  paths.HAProxy = await startHaproxy(folder, broker.port);
  paths.sidecar = await Sidecar.start([broker.port], settings.servers > 0 ? ['--for-host', 'benchmark'] : []);
  await publishOnce(paths.sidecar.port);
  printMemory('Idle, after one client', paths);

  if (settings.servers > 0) {
    const { servers, rate } = settings;
    await compare(`${rate} messages a second`, paths, { ...settings, subscribers: servers }, ['--rate', rate, '--publishers', servers]);
    printMemory('After that load', paths);
  } else if (settings.rounds > 0) {
    await compare(`${settings.rate} messages a second`, paths, settings, ['--rate', settings.rate]);
    await compare(`Full speed, ${PIPELINE} messages in flight`, paths, settings, ['--pipeline', PIPELINE]);
    await compareChanges(paths, settings);
  }
  if (settings.reconnects > 0 && settings.servers === 0) {
    // A new process: memory that the load has left behind could hide growth.
    await paths.sidecar.stop();
    paths.sidecar = await Sidecar.start([broker.port]);
    await reconnect(paths.sidecar, broker, settings.reconnects);
  }
} finally {
  rmSync(folder, { recursive: true });
  await Promise.all(Object.values(paths).map((path) => path.stop()));
}
