// Finding the native module for this platform.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import net from 'node:net';
import { test } from 'node:test';
import { native } from '../dist/native.js';

test('loading the native module looks up no host names', async (t) => {
  delete process.env.CARILLON_NATIVE;
  const server = net.createServer().listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const { mock } = t.mock.method(process.report, 'getReport');
  try {
    native();
  } catch (error) {
    assert.match(error.message, /no broker for this platform/);
  }
  const hosts = mock.calls.flatMap(({ result }) => result.libuv).flatMap(({ localEndpoint }) => localEndpoint?.host ?? []);
  assert.deepEqual(hosts.filter((host) => !net.isIP(host)), []);
  assert.equal(process.report.excludeNetwork, false, "the application's reports do not change");
});
