// Loads the native module, which contains the broker.

import { existsSync } from 'node:fs';
import path from 'node:path';
import { CarillonError } from './error.js';
import { isMusl, missingModule, platform, platformFile } from './platform.js';

export interface NativeSetting {
  name: string;
  value: string | string[] | Uint8Array;
}

export interface NativePipe {
  /** Returns all received bytes, null if there are none, or an empty Buffer at the end of the connection. */
  read(): Buffer | null;
  /** Writes or buffers the bytes. Returns false if some of them are buffered. */
  write(bytes: Uint8Array): boolean;
  /** Writes buffered bytes. Returns whether the buffer is empty. */
  flush(): boolean;
  /** The node's reason for closing the connection, such as `fenced`. */
  reason(): string | null;
  close(): void;
}

export interface NativeNode {
  clientAddr(): string | null;
  adminAddr(): string;
  whyNotReady(): string | null;
  ready(): Promise<void>;
  status(): Promise<unknown>;
  /**
   * Connects a client to this node, or to another one of its cluster. `onWake` is called when there are bytes after a `read` without a
   * result, and when buffered bytes can be written.
   */
  connect(isElsewhere: boolean, onWake: () => void): NativePipe;
  stop(): void;
  ended(): Promise<void>;
}

interface Native {
  start(settings: NativeSetting[], ban: string | undefined): Promise<NativeNode>;
}

/** A module that `native/build.sh` has compiled comes before that of the platform's package. */
function moduleFile(): string | undefined {
  if (typeof __dirname !== 'string')
    throw new CarillonError('INVALID', 'Broker.start() cannot find its module from a bundle; mark the package carillon as external');
  const compiled = path.join(__dirname, '..', 'prebuilt', `carillon-${platform()}.node`);
  if (existsSync(compiled)) return compiled;
  return isMusl() ? undefined : platformFile('carillon.node');
}

let loaded: Native | undefined;

export function native(): Native {
  if (loaded) return loaded;
  const file = process.env.CARILLON_NATIVE ?? moduleFile();
  if (file === undefined) throw new CarillonError('INVALID', missingModule());
  if (!existsSync(file)) {
    throw new CarillonError(
      'INVALID',
      `there is no broker for this platform at ${file}; client/node/native/build.sh in Carillon's repository builds it`,
    );
  }
  const module = { exports: {} };
  process.dlopen(module, file);
  loaded = module.exports as Native;
  return loaded;
}
