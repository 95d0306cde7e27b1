// A process with Passport, express-session and recovery, as in Socket.IO's guide "How to use with Passport.js". It sends its address to its parent.

import { once } from 'node:events';
import { createServer } from 'node:http';
import express from 'express';
import session from 'express-session';
import passport from 'passport';
import { Strategy } from 'passport-local';
import { Server, load } from './builds.mjs';

const { address, prefix, userIn, admitsGuests } = JSON.parse(process.argv[2]);
const { connect, createAdapter, synchronize } = await load();

passport.use(new Strategy((name, _password, done) => done(null, { id: name })));
passport.serializeUser((user, done) => done(null, user.id));
passport.deserializeUser((id, done) => done(null, { id }));
const login = [session({ secret: 'test', resave: false, saveUninitialized: false }), passport.session()];

const blocked = new Set();
const app = express().use(express.json(), login);
const http = createServer(app);
const io = new Server(http, {
  adapter: createAdapter(connect(address), { prefix, identify: userIn && ((socket) => socket[userIn].user?.id) }),
  connectionStateRecovery: {},
  serveClient: false,
});

app.post('/login', passport.authenticate('local'), (_request, response) => response.end());
app.post('/logout', (request, response) => request.logout(() => response.end()));
app.post('/destroy', (request, response) => request.session.destroy(() => response.end()));
app.post('/block', (request, response) => response.end(void blocked.add(request.user.id)));
app.post('/tell', async ({ body: { room, text } }, response) => {
  io.to(room).emit('news', text);
  await synchronize(io);
  response.end();
});

for (const middleware of login) io.engine.use(middleware);
io.use(({ request: { user } }, next) => next((user ? !blocked.has(user.id) : admitsGuests) ? undefined : new Error('please log in')));
if (userIn === 'data') io.use((socket, next) => next(void (socket.data.user = socket.request.user)));
io.on('connection', async (socket) => {
  socket.on('state', (answer) => answer({ rooms: [...socket.rooms].filter((room) => room !== socket.id), data: socket.data }));
  if (socket.recovered) return;
  socket.data.name = socket.request.user?.id ?? 'guest';
  await socket.join(`user:${socket.data.name}`);
});

process.once('disconnect', () => process.exit(1));
await once(http.listen(0, '127.0.0.1'), 'listening');
process.send(`http://127.0.0.1:${http.address().port}`);
