// One instance of an unchanged application, in three languages. All have the same shape:
//
//   start(port, hear)   connects to this Redis address; calls hear(sender, number) for each event that arrives
//   emit(sender, number)
//   processes           each with pid, isRunning, printed and stop()
//   backlog             optional: the events that wait for a client that publishes one at a time
//   errors()            optional: the errors that the client library has reported without printing them
//   answers(question)   optional: the answers to one of Socket.IO's questions

import { fileURLToPath } from 'node:url';
import { Listener } from '../lib/listener.mjs';
import { Program } from '../lib/program.mjs';
import { SocketIoServer } from '../lib/server.mjs';
import { unique } from '../lib/stage.mjs';

/** The adapters' default. */
const QUESTION_MS = 5_000;

const at = (path) => fileURLToPath(new URL(`../${path}`, import.meta.url));

/** The browser does not reconnect, so it ends with its server. */
async function openBrowser(url, hear) {
  const { socket, name } = await Listener.connect(unique('browser'), url);
  socket.offAny().onAny((event, argument) => (event === 'question' ? argument(name) : hear(event, argument)));
  return name;
}

/** A Socket.IO server with the official adapter. */
export class NodeInstance {
  processes = [];
  #server;

  constructor(client, mode) {
    Object.assign(this, { client, mode });
  }

  async start(port, hear) {
    this.#server = await SocketIoServer.start(this.client, this.mode, port, `${this.client} ${this.mode}`);
    this.processes.push(this.#server);
    await this.#server.ask('recordFailedPublishes');
    this.browser = await openBrowser(this.#server.url, hear);
  }

  emit(sender, number) {
    this.#server.tell('emit', { event: sender, args: [number] });
  }

  async errors() {
    return this.#server.isRunning ? this.#server.ask('connectionErrors') : [];
  }

  answers(question) {
    return this.#server.ask(question, { event: 'question', timeout: QUESTION_MS });
  }
}

/** A python-socketio server. It logs the errors of its connections. */
export class PythonInstance {
  backlog = 0;
  processes = [];
  #server;

  async start(port, hear) {
    let listening;
    const args = [at('python/socketio_worker.py'), 'async', `redis://127.0.0.1:${port}`, 'python'];
    this.#server = new Program(at('.venv/bin/python'), args, (line) => {
      if (listening) this.backlog -= 1;
      else listening = JSON.parse(line).port;
      return true;
    });
    this.processes.push(this.#server);
    await this.#server.started(() => listening);
    await openBrowser(`http://127.0.0.1:${listening}`, hear);
  }

  emit(sender, number) {
    this.backlog += 1;
    this.#server.tell(JSON.stringify({ order: 'emit', event: sender, data: number }));
  }
}

/** phpredis, in two processes: its subscriber blocks. */
export class PhpInstance {
  backlog = 0;
  processes = [];
  #publisher;

  async start(port, hear) {
    this.#publisher = new Program('php', [at('php/pubsub.php'), 'publish', port], (line) => {
      if (line === 'done') this.backlog -= 1;
      return line === 'done';
    });
    const subscriber = new Program('php', [at('php/pubsub.php'), 'subscribe', port], (line) => {
      const [isEvent, sender, number] = /^(\w+) (\d+)$/.exec(line) ?? [];
      if (isEvent) hear(sender, Number(number));
      return isEvent;
    });
    this.processes.push(this.#publisher, subscriber);
  }

  emit(sender, number) {
    this.backlog += 1;
    this.#publisher.tell(`${sender} ${number}`);
  }
}
