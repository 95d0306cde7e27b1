/** The role as a keeper that a message announces for this server, if it does. */
export function roleIn(text, io) {
  const { uid, data } = text.startsWith('{') ? JSON.parse(text) : {};
  return uid === io.sockets.adapter.uid ? data?.keeper : undefined;
}
