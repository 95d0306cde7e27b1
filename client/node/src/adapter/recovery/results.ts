// The results of calls on their way between servers. Bodies travel in Base64, because JSON would make binary data six times as long. Pure.

import { EVENT_PACKET, Type, decodeMessage, encodeMessage } from '../messages.js';
import { argumentsOf } from './body.js';
import type { CoverageData } from './coverage.js';
import { type Entry, type MissedEvent, entryOf } from './entry.js';
import { type Missed, type Page, type Service, isOfOneKeeper } from './protocol.js';

export interface Format {
  encode(name: keyof Service, result: unknown): unknown;
  decode(name: keyof Service, result: unknown): unknown;
}

const toBase64 = (body: string): string => Buffer.from(body, 'latin1').toString('base64');
const fromBase64 = (text: string): string => Buffer.from(text, 'base64').toString('latin1');

export const CURRENT: Format = {
  encode: (name, result) => withBodies(name, result, toBase64),
  decode: (name, result) => withBodies(name, result, fromBase64),
};

function withBodies(name: keyof Service, result: unknown, convert: (body: string) => string): unknown {
  if (typeof result !== 'object') return result;
  if (name === 'page') return { ...result, items: withEntries(result as Page, (entry) => ({ ...entry, body: convert(entry.body) })) };
  if (name !== 'replay') return result;
  return { ...result, events: (result as Missed).events.map(({ server, number, body }) => ({ server, number, body: convert(body) })) };
}

function withEntries({ items }: Pick<Page, 'items'>, convert: (entry: Entry & { frame?: string }) => object): object[] {
  return items.map((item) => ('event' in item ? { event: convert(item.event) } : item));
}

interface OldPage extends Omit<Page, 'coverage'> {
  extent: {
    floor: CoverageData['missingOfOrigins'];
    senderFloor?: CoverageData['missingOfSenders'];
    firstEpochs: CoverageData['firstEpochs'];
  };
}

/** Up to version 2, keepers store whole messages, and a refusal has no reason. */
export const OLD: Format = {
  encode(name, result) {
    if (typeof result === 'string' && result !== 'later') return isOfOneKeeper(result) ? 'unknown' : 'ended';
    if (typeof result !== 'object' || name === 'claim') return result;
    if (name === 'replay') return { ...result, events: undefined, frames: (result as Missed).events.map(frameOf) };
    const { coverage, isLast } = result as Page;
    const extent = { floor: coverage.missingOfOrigins, senderFloor: coverage.missingOfSenders, firstEpochs: coverage.firstEpochs };
    return {
      extent,
      isLast,
      items: withEntries(result as Page, (entry) => ({ ...entry, body: undefined, frame: entry.body && frameOf(entry) })),
    };
  },

  decode(name, result) {
    if (result === 'ended') return 'disconnected';
    if (typeof result !== 'object' || name === 'claim') return result;
    if (name === 'replay') {
      const { frames, ...missed } = result as { frames: string[] };
      return { ...missed, events: frames.map((frame) => entryOf(decodeMessage(Buffer.from(frame, 'base64')), [], false, 0)) };
    }
    const { extent, isLast } = result as OldPage;
    const coverage = {
      missingOfOrigins: extent.floor,
      firstEpochs: extent.firstEpochs,
      ...(extent.senderFloor && { missingOfSenders: extent.senderFloor }),
    };
    return { coverage, isLast, items: withEntries(result as OldPage, ({ frame, ...entry }) => ({ ...entry, body: fromBase64(frame!) })) };
  },
};

/** As much of the message as an old server reads. */
function frameOf({ server, number, body, command }: MissedEvent & Partial<Entry>): string {
  const data = { packet: { type: EVENT_PACKET, data: command ? [] : argumentsOf(body) }, opts: { rooms: [], except: [] } };
  const uid = Number.parseInt(server, 36).toString(16).padStart(8, '0');
  return encodeMessage({ type: Type.Event, number, data }, { uid, nsp: '' }).frame.toString('base64');
}
