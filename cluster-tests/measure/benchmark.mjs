// What the benchmarks share: the servers beside Carillon, and the cost of processes.

import { execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import net from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { carillonBinary } from '../compat/lib/binary.mjs';
import { takePorts } from '../compat/lib/ports.mjs';
import { eventually } from '../compat/lib/wait.mjs';

const ROOT = join(import.meta.dirname, '../..');
const REPLY_TIMEOUT_MS = 10_000;

/** The path of a program from conda-forge. Installs its package if necessary. */
export function tool(name, program) {
  execFileSync(join(ROOT, 'cluster-tests/conda-forge.sh'), [name], { stdio: 'inherit' });
  return join(ROOT, 'target/tools', name, 'bin', program);
}

const started = new Set();
process.on('exit', () => started.forEach((child) => child.kill('SIGKILL')));

export function isListening(port) {
  const socket = net.connect(port, '127.0.0.1');
  return once(socket, 'connect').then(() => true, () => false).finally(() => socket.destroy());
}

/** Runs the command lines that `commands` returns for a temporary folder, and waits until the ports are open. */
export async function servers(ports, commands) {
  const folder = mkdtempSync(join(tmpdir(), 'carillon-benchmark-'));
  const children = commands(folder).map(([command, ...args]) => spawn(command, args.map(String), { stdio: 'ignore' }));
  for (const child of children) started.add(child);
  for (const port of ports) await eventually(`port ${port} is open`, () => isListening(port), { timeoutMs: 20_000 });
  const stop = async () => {
    await Promise.all(children.map((child) => (child.kill('SIGKILL'), once(child, 'exit'))));
    rmSync(folder, { recursive: true });
  };
  return { pids: children.map(({ pid }) => pid), stop };
}

/** The flags of one Redis that syncs each change. */
export function syncingRedis(folder, port) {
  return ['--port', port, '--bind', '127.0.0.1', '--dir', folder, '--save', '', '--appendonly', 'yes', '--appendfsync', 'always'];
}

/** Starts three nodes of etcd. Returns their addresses for clients, too. */
export async function etcdCluster() {
  const { ports, release } = await takePorts(6);
  const urls = ports.map((port) => `http://127.0.0.1:${port}`);
  const members = [0, 1, 2].map((index) => `n${index}=${urls[3 + index]}`).join();
  const server = (folder, index) => [tool('etcd', 'etcd'), '--name', `n${index}`, '--data-dir', join(folder, `${index}`), '--initial-cluster', members,
    '--listen-client-urls', urls[index], '--advertise-client-urls', urls[index], '--listen-peer-urls', urls[3 + index], '--initial-advertise-peer-urls', urls[3 + index]];
  const { pids, stop } = await servers(ports, (folder) => [0, 1, 2].map((index) => server(folder, index)));
  return { urls: urls.slice(0, 3), pids, stop: async () => (await stop(), release()) };
}

/** The results of `carillon bench` for the servers on these ports. Fails if a message is lost. */
export async function bench(ports, flags) {
  const addresses = ports.map((port) => `127.0.0.1:${port}`).join();
  const { stdout } = await promisify(execFile)(carillonBinary(), ['bench', '--json', '--server', addresses, ...flags].map(String));
  return JSON.parse(stdout).targets[0];
}

/** Connects, publishes, waits for the reply and closes, as a PHP request does. */
export function publishOnce(port) {
  return new Promise((resolve, reject) => {
    let reply = '';
    const socket = net.connect(port, '127.0.0.1').on('error', reject);
    socket.setTimeout(REPLY_TIMEOUT_MS, () => socket.destroy());
    socket.on('data', (bytes) => (reply += bytes).endsWith('\r\n') && socket.destroy());
    socket.on('close', () => (reply === ':0\r\n' ? resolve(true) : reject(new Error(`the reply to PUBLISH is '${reply}'`))));
    socket.write('*3\r\n$7\r\nPUBLISH\r\n$4\r\nnews\r\n$5\r\nhello\r\n');
  });
}

/** A figure of each thread of these processes, by the path of its file in /proc. */
function ofThreads(pids, file, figure) {
  const paths = pids.flatMap((pid) => readdirSync(`/proc/${pid}/task`).map((thread) => `/proc/${pid}/task/${thread}/${file}`));
  return new Map(paths.flatMap((path) => {
    try {
      return [[path, figure(readFileSync(path, 'utf8'))]];
    } catch (error) {
      // The thread has just ended.
      if (['ENOENT', 'ESRCH'].includes(error.code)) return [];
      throw error;
    }
  }));
}

/** Returns a function that tells how much a figure of all threads has grown since now. A thread that has ended by then does not count. */
function meter(...source) {
  const before = ofThreads(...source);
  return () => ofThreads(...source).entries().reduce((sum, [path, now]) => sum + now - (before.get(path) ?? 0), 0);
}

/** Starts to measure the processor time of these processes, in microseconds. The ticks of /proc/PID/stat are too coarse for a quiet load. */
export const processorTime = (pids) => meter(pids, 'schedstat', (text) => Number.parseInt(text) / 1_000);

/** Starts to count how often the threads of these processes sleep. */
export const wakeUps = (pids) => meter(pids, 'status', (text) => Number(/^voluntary_ctxt_switches:\s*(\d+)/m.exec(text)[1]));

/** The median of one figure of several rounds. */
export function median(rounds, figure) {
  return rounds.map((round) => round[figure]).sort((one, other) => one - other)[rounds.length >> 1];
}
