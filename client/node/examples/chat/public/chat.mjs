// The browser's side. `page` has `reset(state)` and `show(line)`.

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
    // Called before each connection. If the refresh fails, the last token may still be valid.
    auth: (send) => refreshToken().catch(console.warn).then(() => send({ token })),
  });

  // Only a new session gets the state. A recovered one gets the events that it has missed, so the page stays as it is.
  socket.on('state', (state) => page.reset(state));
  socket.on('said', ({ user, text }) => page.show(`${user}: ${text}`));
  // After a rejection by the middleware, the client does not try again.
  socket.on('connect_error', ({ message }) => socket.active || page.show(message));
  return socket;
}
