// The browser's side. `page` has `reset(state)` and `show(line)`.

/** A repetition follows within seconds, so the last ids are enough to recognise it. */
const IDS_MAX = 1_000;

export function openChat(io, origin, name, page) {
  let token;
  async function refreshToken() {
    const response = await fetch(`${origin}/login/${encodeURIComponent(name)}`, { method: 'POST' });
    ({ token } = await response.json());
  }

  const socket = io(origin, {
    forceNew: true,
    transports: ['websocket'], // needs no sticky sessions
    reconnectionDelay: 300,
    // Recovery covers only what the server sends. These repeat what the browser has sent into a dead connection.
    retries: 10,
    ackTimeout: 5_000,
    // Called before each connection. If the refresh fails, the last token may still be valid.
    auth: (send) => refreshToken().catch(console.warn).then(() => send({ token })),
  });

  // Only a new session gets the state. A recovered one gets the events that it has missed, so the page stays as it is.
  socket.on('state', (state) => page.reset(state));
  // If only the answer to a request was lost, its repetition reaches everybody a second time.
  const seen = new Set();
  socket.on('said', ({ id, user, text }) => {
    const key = `${id} ${user}`;
    if (!seen.has(key)) page.show(`${user}: ${text}`);
    if (seen.add(key).size > IDS_MAX) seen.delete(seen.values().next().value);
  });
  // After a rejection by the middleware, the client does not try again.
  socket.on('connect_error', ({ message }) => socket.active || page.show(message));

  function say(room, text) {
    const id = crypto.getRandomValues(new Uint32Array(2)).join('-');
    socket.emit('say', { id, room, text }, (error, answer) => (error || !answer.isValid) && page.show(`not sent: ${text}`));
  }
  return { socket, say };
}
