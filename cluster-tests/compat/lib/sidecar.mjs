// `carillon sidecar` as a separate process on free ports.

import { carillonBinary } from './binary.mjs';
import { Program } from './program.mjs';

/** With COMPAT_SIDECAR=1, the clients of a single broker connect through a sidecar. */
export const throughSidecar = process.env.COMPAT_SIDECAR === '1';

export class Sidecar extends Program {
  port;
  #adminAddr;

  /** `ports` are those of nodes, or of a balancer. */
  static async start(ports, flags = [], binary = carillonBinary(), port = 0) {
    const sidecar = new Sidecar(binary, [
      'sidecar',
      ...['--to', ports.map((port) => `127.0.0.1:${port}`).join()],
      ...['--client-addr', `127.0.0.1:${port}`],
      ...['--admin-addr', '127.0.0.1:0'],
      ...['--log-format', 'json'],
      ...flags,
    ]);
    const [line] = await sidecar.started(() => /^.*"message":"ready".*\n/m.exec(sidecar.printed));
    sidecar.port = Number(/"client_addr":"[^"]*:(\d+)"/.exec(line)[1]);
    sidecar.#adminAddr = /"admin_addr":"([^"]+)"/.exec(line)[1];
    return sidecar;
  }

  get url() {
    return `redis://127.0.0.1:${this.port}`;
  }

  /** How often its connections have moved to another node, for any cause. */
  moves() {
    return this.#sumOf('moves_total');
  }

  /** Whether it uses the node at which all sidecars meet. */
  async isAtHome() {
    return (await this.#sumOf('at_home')) > 0;
  }

  /** How many subscribers it has closed because they had missed messages. */
  gaps() {
    return this.#sumOf('closed_total{reason="gap"}');
  }

  /** The sum of the metrics that start like this. */
  async #sumOf(start) {
    this.assertRunning();
    const page = await (await fetch(`http://${this.#adminAddr}/metrics`)).text();
    const lines = page.split('\n').filter((line) => line.startsWith(`carillon_sidecar_${start}`));
    return lines.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
  }

  assertRunning() {
    if (!this.isRunning) throw new Error(`a sidecar died during the test; it printed:\n${this.printed}`);
  }
}
