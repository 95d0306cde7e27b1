/** The role as a keeper that a message announces for this server, if it does. Version 0.1.0 has another name for it. */
export function roleIn(text, io) {
  const { uid, data } = text.startsWith('{') ? JSON.parse(text) : {};
  return uid === io.sockets.adapter.uid ? (data?.keeper ?? data?.role) : undefined;
}
