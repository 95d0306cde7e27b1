// A worker of Node's cluster module. It drains at SIGINT, as under PM2.

import { createServer } from 'node:http';
import { Server } from 'socket.io';
import { drain } from '../../dist/index.js';

// All workers get the same port for 0.
const http = createServer().listen(0, '127.0.0.1');
const io = new Server(http);
http.on('close', () => process.exit());
process.on('message', () => process.send('still draining'));
process.once('SIGINT', () => drain(io, { overMs: 0, lingerMs: 600_000 }));
