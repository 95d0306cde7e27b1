// Asks the application who the user of a socket is.

import { textOf } from '../../error.js';
import { type Namespace, type Socket, middlewareOf } from '../socket-io.js';
import { warnOnce } from '../warnings.js';
import { FreshData } from './fresh-data.js';
import { type Login, hasSameCredentials, identityOf, isNamed, isSamePerson, userInFields, withUser } from './login.js';

export type Identify = (socket: Socket) => unknown;

const ADVICE = 'Tell createAdapter who the user is, for example with { identify: (socket) => socket.data.user.id }';
const GUEST_ADVICE =
  'The adapter calls identify after the middleware, and before your handler of connection. If guests need not be told apart, return a constant for them';

export class Identification {
  readonly #nsp: Namespace;
  readonly #identify: Identify | undefined;
  #usualProperties: Set<string> | undefined;
  #lastFailure: string | undefined;

  constructor(nsp: Namespace, identify: Identify | undefined) {
    this.#nsp = nsp;
    this.#identify = identify;
  }

  /** The default has only what the middleware stores. */
  get #canTellAtReturn(): boolean {
    return this.#identify !== undefined || middlewareOf(this.#nsp) === 'runs';
  }

  /** Before the middleware: whether there is a chance. A token may be good for only one run of it. */
  mayBeSame(before: Login, now: Login): boolean {
    return before.auth === now.auth || (isNamed(before) && this.#canTellAtReturn);
  }

  /** Called before the middleware. Afterwards, the result completes the login. */
  watchNew(socket: Socket, login: Login): () => Promise<Login> {
    const usual = (this.#usualProperties ??= new Set(Object.keys(socket)));
    return async () => {
      const stored = { ...login, identity: identityOf(socket, usual) };
      try {
        return withUser(stored, this.#identify ? checkId(await this.#identify(socket)) : userInFields(socket));
      } catch (error) {
        // Any client can cause this, with a bad token. Whether to reject it is up to the application.
        this.#lastFailure = textOf(error);
        return { ...withUser(stored, undefined), hasFailed: true };
      }
    };
  }

  /**
   * As `watchNew`, but there is no login in case of doubt. A middleware that has read the restored data may have copied the previous user.
   * One that names nobody for new credentials may not have looked at them.
   */
  watchRecovered(socket: Socket, login: Login, before: Login): () => Promise<Login | undefined> {
    if (!this.#canTellAtReturn) return () => Promise.resolve({ ...before, cookies: login.cookies });
    const complete = this.watchNew(socket, login);
    const fresh = new FreshData(socket, middlewareOf(this.#nsp) === 'runs');
    return async () => {
      const isDoubtful = fresh.wasOldRead && isNamed(before);
      const now = await fresh.during(async () => (isDoubtful ? undefined : complete()));
      return now && (isNamed(now) || hasSameCredentials(before, now)) ? now : undefined;
    };
  }

  isSame(before: Login, now: Login): boolean {
    if (this.#canTellAtReturn && !isSamePerson(before, now, this.#identify !== undefined)) return false;
    const isUnknown = now.user === undefined || !this.#canTellAtReturn;
    const mayBeByCookie = before.cookies !== undefined && (before.cookies !== now.cookies || (now.auth === '' && now.cookies !== ''));
    if (isUnknown && mayBeByCookie)
      this.#warn(`a user has recovered whose cookies may belong to another person by now. ${this.#identify ? GUEST_ADVICE : ADVICE}`);
    return true;
  }

  /**
   * Whether a session continues although the middleware has rejected the second socket. An application can spare recovered sockets the
   * check of their token. Had somebody else logged in, the middleware would accept them.
   */
  isSpared(before: Login, now: Login): boolean {
    return !isNamed(now) && (hasSameCredentials(before, now) || this.isSame(before, now));
  }

  /** Called when a client gets a new session because of its login. That is no surprise if `identify` has named another user. */
  explain(before: Login): void {
    if (!this.#identify) return this.#warn(`a user has not recovered, because their login looks like that of another person. ${ADVICE}`);
    if (before.user !== undefined || before.cookies === undefined) return;
    const cause = before.hasFailed ? 'had thrown, or returned no string or number' : 'had no id for them';
    const last = before.hasFailed && this.#lastFailure ? `. It has last failed with "${this.#lastFailure}"` : '';
    this.#warn(`a user has not recovered, because identify ${cause}${last}. ${GUEST_ADVICE}`);
  }

  #warn(message: string): void {
    warnOnce(this.#nsp, 'CARILLON_UNKNOWN_USER', message);
  }
}

/** `toJSON` is for ids such as those of MongoDB. The error leaves out the value, which can be secret. */
function checkId(result: unknown): unknown {
  const id = (result as { toJSON?(): unknown } | undefined)?.toJSON?.() ?? result;
  if (id === undefined || id === null || typeof id === 'string' || typeof id === 'bigint' || Number.isFinite(id)) return id;
  throw new TypeError(`the result is ${typeof id === 'number' ? id : `of the type ${typeof id}`}; return a string or a number`);
}
