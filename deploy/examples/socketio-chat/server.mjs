// One instance of the chat: a Socket.IO server with the Redis adapter, set up as in the adapter's documentation. Nothing here
// depends on Carillon; with REDIS_HOST and REDIS_PORT of a Redis server it runs the same.

import { createServer } from "node:http";
import { setTimeout as pause } from "node:timers/promises";
import { createAdapter } from "@socket.io/redis-adapter";
import { Server } from "socket.io";
import { connectBroker, watchBroker } from "./broker.mjs";
import { chat } from "./chat.mjs";
import { History } from "./history.mjs";
import { servePage } from "./page.mjs";
import { Presence } from "./presence.mjs";

const { HOST = "127.0.0.1", PORT = "3001", INSTANCE = "chat-1", DRAIN_MS = "0" } = process.env;
let stopping = false;
const log = (sentence) => stopping || console.log(`${INSTANCE}  ${sentence}`);

const connections = await connectBroker(process.env, INSTANCE);
const { pubClient, subClient, node } = connections;
const broker = watchBroker(connections, log);

const httpServer = createServer(servePage);
const io = new Server(httpServer, {
  // After a crash of another instance the adapter may wait for an answer that never arrives; two seconds are enough here.
  adapter: createAdapter(pubClient, subClient, { requestsTimeout: 2_000 }),
  // The longest message in UTF-8 with its envelope has about 3 KiB; Socket.IO's default limit is 1 MB.
  maxHttpBufferSize: 16 * 1024,
  // A phone that has lost its network disappears from the presence list after 15 s instead of Socket.IO's 45 s.
  pingInterval: 10_000,
  pingTimeout: 5_000,
  allowRequest: (_request, decide) => decide(stopping ? "this instance is stopping" : null, !stopping),
});

// Carillon's own client says when this instance may have missed events. The pages then reconnect, and load the history again.
subClient.on("gap", () => Object.values(io.engine.clients).forEach((page) => page.close()));

httpServer.on("error", (error) => {
  const advice = error.code === "EADDRINUSE" ? "choose another with PORT, or with --port if you ran npm start" : "check HOST and PORT";
  log(`cannot listen on ${HOST}:${PORT} (${error.code}): ${advice}`);
  process.exit(1);
});

httpServer.listen(Number(PORT), HOST, () => {
  const { port } = httpServer.address();
  const presence = new Presence({ io, broker, self: { name: INSTANCE, port }, log });
  const history = new History({ client: pubClient, io, log });
  chat({ io, broker, history, presence, instance: INSTANCE });
  presence.start();
  history.start();
  if (process.send) process.send({ listening: port });
  else log(`listening on http://${HOST}:${port}`);
});

async function stop() {
  stopping = true;
  // Closes the transports, not the sockets: a page that is "disconnected by the server" would not reconnect by itself.
  // `drain` of Carillon's package does this for you; the chat also runs without that package.
  const pages = Number(DRAIN_MS) > 0 ? Object.values(io.engine.clients) : [];
  await Promise.all(pages.map((page, index) => pause((Number(DRAIN_MS) * index) / pages.length).then(() => page.close())));
  io.engine.close();
  await node?.close().catch(() => {});
  process.exit(0);
}
process.once("SIGINT", stop);
process.once("SIGTERM", stop);
// Started by start.mjs: when that process ends, even by SIGKILL, this instance exits as well.
process.once("disconnect", stop);
