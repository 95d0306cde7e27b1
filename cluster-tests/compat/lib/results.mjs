// One row of the results for each tested combination, appended to results/rows.jsonl (the Python suites append to the same file).
// collect.mjs converts it to results/compat.json. A row says what ran and passed; combinations that did not run have no row.

import { appendFileSync, mkdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { brokerName, brokerVersion } from './broker.mjs';
import { installedVersion } from './clients.mjs';
import { throughSidecar } from './sidecar.mjs';

const FOLDER = fileURLToPath(new URL('../results', import.meta.url));
const broker = `${brokerName} ${brokerVersion()}`;

export class Row {
  #what;
  #passed = 0;
  #failed = [];

  /**
   * `what`: { package, version, adapter, mode, protocol, nodes }. Adapter, mode and protocol are absent where the package has no such
   * choice, nodes where it was one.
   */
  constructor(what) {
    this.#what = what;
  }

  /** For a mode of @socket.io/redis-adapter, such as `sharded static`. */
  static of(client, mode, nodes) {
    const [adapter, subscriptionMode = ''] = mode.split(' ');
    return new Row({
      package: client.package,
      version: installedVersion(client.module),
      adapter: `@socket.io/redis-adapter ${installedVersion('@socket.io/redis-adapter')} ${adapter}`,
      mode: subscriptionMode,
      protocol: `RESP${client.protocol}`,
      nodes,
    });
  }

  /** Wraps the body of a test so that its result is counted in this row. */
  counts(name, body) {
    return async () => {
      try {
        await body();
        this.#passed += 1;
      } catch (error) {
        this.#failed.push(name);
        throw error;
      }
    };
  }

  /** Call it before the broker is stopped: stopping fails when the broker has crashed, and then its rows are needed most. */
  write() {
    const pass = this.#failed.length === 0 && this.#passed > 0;
    const row = { ...this.#what, broker, sidecar: throughSidecar, pass, passed: this.#passed, failed: this.#failed };
    mkdirSync(FOLDER, { recursive: true });
    appendFileSync(`${FOLDER}/rows.jsonl`, `${JSON.stringify(row)}\n`);
  }
}
