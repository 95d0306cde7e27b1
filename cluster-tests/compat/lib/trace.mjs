// `carillon trace --json` as a separate process.

import { carillonBinary } from './binary.mjs';
import { Program } from './program.mjs';
import { START_TIMEOUT_MS, eventually } from './wait.mjs';

export class Trace extends Program {
  /** Resolves when it has printed the past, and follows. It ends with the test. */
  static async start(context, node, ...flags) {
    const lines = [];
    const args = ['trace', '--admin-addr', `127.0.0.1:${node.adminPort}`, '--json', ...flags];
    const trace = new Trace(carillonBinary(), args, (line) => lines.push(JSON.parse(line)));
    trace.lines = lines;
    context.after(() => trace.stop());
    await trace.line({ notice: 'following' });
    return trace;
  }

  /** Waits for the first line with these fields. */
  line(fields) {
    const matches = (line) => Object.entries(fields).every(([key, value]) => line[key] === value);
    const describe = () => `; it printed last:\n${JSON.stringify(this.lines.slice(-5))}\n${this.printed}`;
    return eventually(`a line with ${JSON.stringify(fields)}`, () => this.lines.find(matches), { timeoutMs: START_TIMEOUT_MS, describe });
  }
}
