// The arguments of an event, as they are stored: a frame, in a string with one character for each byte. A Buffer would cost a hundred bytes
// more, and keep its whole network packet in memory. Pure.

import { type Dates, restoreDates } from '../dates.js';
import { decodeFrame, tryToEncode } from '../frames.js';
import type { Broadcast, Message } from '../messages.js';

const BEFORE = Buffer.from('"data":{"packet":{"type":2,"data":');
/** Only the type and the number precede it. */
const BEFORE_INDEX_MAX = 40;
const AFTER = Buffer.from('},"opts":{"rooms":');
const CLOSING_BRACKET = 0x5d;

export function bodyOf({ data, dates, frame }: Message): string {
  const { packet, opts } = data as Broadcast;
  // A cut is much faster than encoding the arguments again. A room that is an object could imitate their end.
  if (frame[0] !== 0 && !dates && opts.rooms.every(isText) && opts.except.every(isText)) {
    const start = frame.indexOf(BEFORE);
    const end = frame.lastIndexOf(AFTER);
    if (start >= 0 && start < BEFORE_INDEX_MAX && frame[end - 1] === CLOSING_BRACKET)
      return frame.toString('latin1', start + BEFORE.length, end);
  }
  return (tryToEncode(dates ? { data: { packet: { data: packet.data } }, dates } : packet.data) ?? frame).toString('latin1');
}

/** A whole message is a valid body, too. */
export function argumentsOf(body: string): unknown[] {
  const stored = decodeFrame(Buffer.from(body, 'latin1')) as unknown[] | { data: Broadcast; dates?: Dates };
  if (Array.isArray(stored)) return stored;
  if (stored.dates) restoreDates(stored.data.packet.data, stored.dates);
  return stored.data.packet.data;
}

function isText(room: unknown): boolean {
  return typeof room === 'string';
}
