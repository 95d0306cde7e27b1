// The cases that the state machine of the sidecar and the Rust client has written out.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { eventually } from '../../../cluster-tests/compat/lib/wait.mjs';
import { connectorTo } from '../dist/connector.js';
import { encode } from '../dist/resp.js';
import { FakeServer } from './lib/fake-server.mjs';

const [, ...cases] = readFileSync(new URL('../../session-cases.txt', import.meta.url), 'utf8').split('\ncase ');
assert.ok(cases.length > 0);

/** Commands that the client sends by itself. */
const OWN = ['HELLO', 'CLIENT', 'PING'];
const respOf = (lines) => `${lines.replaceAll(' ', '\r\n')}\r\n`;

/** What a node knows of each command. */
class Numbering {
  commands = [];

  take(words) {
    const [name, verb, ...args] = words;
    const numbers = args.map(Number);
    if (name !== 'CARILLON') this.#count(name, words);
    else if (verb === 'RELAY') [this.publication, this.hasLostWatch] = [numbers[1], args.includes('WATCHED')];
    else if (verb === 'SESSION') [, this.generation, this.next, this.firstNew, this.period] = [...numbers.slice(0, 4), 0];
    else if (verb === 'CONFIRM') [this.confirmed, this.period, this.next = this.next] = numbers;
    else this.commands.push(words);
  }

  #count(name, words) {
    const { generation, next, firstNew, confirmed, period, hasLostWatch } = this;
    const command = { words, generation, number: this.next++, isRepeated: next < firstNew };
    if (name === 'PUBLISH') command.publication = this.publication++;
    else if (name !== 'MULTI' && name !== 'WATCH') Object.assign(command, { confirmed, period, hasLostWatch });
    if (!OWN.includes(name)) this.commands.push(command);
  }
}

for (const [name, ...lines] of cases.map((text) => text.trim().split('\n'))) {
  test(name, async (t) => {
    // No PING comes between the replies of a case.
    t.mock.timers.enable({ apis: ['setInterval'] });
    const [expected, actual] = [new Numbering(), new Numbering()];
    let [period, results, socket] = ['1', '', undefined];
    const server = await FakeServer.start((words, from) => {
      socket = from;
      if (words[1] === 'HOME') return respOf('*3 :0 :1 +1');
      actual.take(words);
      return words[0] !== 'CARILLON' ? undefined : words[1] === 'CONFIRM' ? '' : `:${period}\r\n`;
    });
    server.hasSessions = true;
    const stream = await new (connectorTo(server.address, { backoffMsMax: 50 }))({}).connect(() => {});
    t.after(() => [stream.destroy(), server.stop()]);
    stream.on('data', (bytes) => (results += bytes));
    const steps = {
      send: (commands) => commands.split('; ').forEach((command) => stream.write(encode(command.split(' ')))),
      node: (values) => socket.write(respOf(values)),
      move: (next) => [(period = next), socket.end()],
      client: async (words) => {
        expected.take(words.split(' '));
        await eventually(words, () => actual.commands.length >= expected.commands.length);
      },
      result: async (values) => {
        await eventually(values, () => results.length >= respOf(values).length);
        assert.equal(results, respOf(values));
        results = '';
      },
    };
    for (const [verb, ...rest] of lines.map((line) => line.trim().split(' '))) await steps[verb](rest.join(' '));
    assert.deepEqual(actual.commands, expected.commands);
  });
}
