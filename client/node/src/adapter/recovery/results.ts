// The results of calls on their way between servers. Bodies travel in Base64, because JSON would make binary data six times as long. Pure.

import type { Missed, Page, Service } from './protocol.js';

export function encodeResult(name: keyof Service, result: unknown): unknown {
  return withBodies(name, result, (body) => Buffer.from(body, 'latin1').toString('base64'));
}

export function decodeResult(name: keyof Service, result: unknown): unknown {
  return withBodies(name, result, (text) => Buffer.from(text, 'base64').toString('latin1'));
}

function withBodies(name: keyof Service, result: unknown, convert: (body: string) => string): unknown {
  if (typeof result !== 'object') return result;
  if (name === 'replay')
    return { ...result, events: (result as Missed).events.map(({ server, number, body }) => ({ server, number, body: convert(body) })) };
  if (name !== 'page') return result;
  const { items } = result as Page;
  return { ...result, items: items.map((item) => ('event' in item ? { event: { ...item.event, body: convert(item.event.body) } } : item)) };
}
