// Stores the messages in a stream of the broker, which every instance reads. A page misses nothing, whichever instance or broker node dies.

import { setTimeout as pause } from "node:timers/promises";
import { SILENCE_MS_MAX } from "./broker.mjs";
import { channelOf } from "./rooms.mjs";

const STREAM = "carillon-chat";
/** In all rooms together, approximately. */
const MESSAGES_KEPT = 1_000;
const BLOCK_MS = SILENCE_MS_MAX / 2;
const RETRY_MS = 500;

export class History {
  /** The last message that the pages of this instance got, or null before the first contact with the broker. */
  position = null;
  #client;
  #io;
  #log;

  constructor({ client, io, log }) {
    this.#client = client;
    this.#io = io;
    this.#log = log;
  }

  /** Resolves when the broker has stored the message. All instances then send it to their pages. */
  async add(message) {
    await this.#client.xadd(STREAM, "MAXLEN", "~", MESSAGES_KEPT, "*", "message", JSON.stringify(message));
  }

  /** The messages in these rooms from this position on. */
  async since(position, rooms) {
    const entries = await this.#client.xrange(STREAM, position, "+");
    return entries.flatMap(messagesOf).filter(({ room }) => rooms.includes(room));
  }

  /** Sends every new message to the pages of this instance. */
  async start() {
    const reader = this.#client.duplicate();
    reader.on("error", () => {}); // broker.mjs reports an outage
    for (;;) {
      try {
        this.position ??= (await reader.call("XREVRANGE", STREAM, "+", "-", "COUNT", 1))[0]?.[0] ?? "0-0";
        const found = await reader.xread("BLOCK", BLOCK_MS, "STREAMS", STREAM, this.position);
        for (const entry of found?.[0][1] ?? []) {
          this.position = entry[0];
          for (const message of messagesOf(entry)) this.#io.local.to(channelOf(message.room)).emit("message", message);
        }
      } catch (error) {
        this.#log(`cannot read messages (${error.message}); trying again`);
        await pause(RETRY_MS);
      }
    }
  }
}

/** None if something else has written the entry. */
function messagesOf([position, [field, text]]) {
  try {
    return field === "message" ? [{ ...JSON.parse(text), position }] : [];
  } catch {
    return [];
  }
}
