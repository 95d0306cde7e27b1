// A server with replies that are chosen by the test.

import { once } from 'node:events';
import net from 'node:net';

/** The replies of a plain Redis to the commands that every client sends. */
const STANDARD_REPLIES = {
  HELLO: '%1\r\n$6\r\nserver\r\n$5\r\nredis\r\n',
  PING: '+PONG\r\n',
  CLIENT: '+OK\r\n',
  CARILLON: "-ERR unknown command 'CARILLON'\r\n",
};

export class FakeServer {
  /** The received commands, except those with a standard reply. */
  commands = [];
  /** Whether `answer` gets CARILLON SESSION. */
  hasSessions = false;
  sockets = new Set();
  #server;

  /** `answer(words, socket)` returns the bytes of an answer. Without one, only commands with a standard reply are answered. */
  static async start(answer = () => undefined) {
    const fake = new FakeServer();
    fake.#server = net.createServer((socket) => fake.#serve(socket, answer));
    fake.#server.listen(0, '127.0.0.1');
    await once(fake.#server, 'listening');
    fake.port = fake.#server.address().port;
    return fake;
  }

  get address() {
    return `127.0.0.1:${this.port}`;
  }

  /** Ends all connections, as a crash does. */
  reset() {
    for (const socket of this.sockets) socket.destroy();
  }

  stop() {
    this.#server.close();
    this.reset();
  }

  #serve(socket, answer) {
    this.sockets.add(socket);
    socket.on('close', () => this.sockets.delete(socket)).on('error', () => {});
    let input = '';
    socket.setEncoding('latin1').on('data', (text) => {
      input += text;
      for (let command = read(input); command; command = read(input)) {
        input = input.slice(command.end);
        const { words } = command;
        const standard = STANDARD_REPLIES[words[0].toUpperCase()];
        const reply = (words[1] === 'SESSION' && !this.hasSessions ? undefined : answer(words, socket)) ?? standard;
        if (!standard) this.commands.push(words);
        if (reply) socket.write(reply);
      }
    });
  }
}

function read(input) {
  const count = /^\*(\d+)\r\n/.exec(input);
  if (!count) return undefined;
  let end = count[0].length;
  const words = [];
  for (let index = 0; index < Number(count[1]); index += 1) {
    const header = /^\$(\d+)\r\n/.exec(input.slice(end, end + 20));
    if (!header || input.length < end + header[0].length + Number(header[1]) + 2) return undefined;
    const start = end + header[0].length;
    words.push(input.slice(start, start + Number(header[1])));
    end = start + Number(header[1]) + 2;
  }
  return { words, end };
}
