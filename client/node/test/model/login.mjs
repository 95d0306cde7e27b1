// Who a browser is, and how the application finds that out.

import { SIDE } from './side.mjs';

/** A new `token` is the same person. A new `account` is another one, and so is a new `cookie`. After a `logout`, the browser is a guest. */
export class Credentials {
  auth = { account: 0, token: 0 };
  #cookie = 0;
  #isGuest = false;

  get handshake() {
    return { auth: { ...this.auth }, headers: { cookie: this.#isGuest ? 'guest' : `${this.#cookie}` } };
  }

  /** Applies a `login` of a step. Returns whether the session can continue. */
  change(login, { identify, skipMiddlewares }) {
    const before = personIn(this.handshake);
    const isOfAuth = login in this.auth;
    if (isOfAuth) this.auth[login] += 1;
    else [this.#cookie, this.#isGuest] = [this.#cookie + 1, login === 'logout'];
    const after = personIn(this.handshake);
    const isSame = before === after && !(isOfAuth && after === undefined);
    // Without the middleware and `identify`, the adapter has only `auth`.
    return skipMiddlewares && !identify ? !isOfAuth : isSame;
  }
}

function personIn({ auth, headers }) {
  return headers.cookie === 'guest' ? undefined : `${auth.account}.${headers.cookie}`;
}

/** The work of the middleware. It stores nothing for a guest. */
export function storeUser(socket, { identify, lazy }) {
  const name = personIn(socket.handshake);
  if (name === undefined || (lazy && socket.recovered)) return;
  socket.data.user = identify ? { name, token: socket.handshake.auth.token } : name;
}

export const identify = async (socket) => (socket.nsp.name === SIDE ? 'anybody' : socket.data.user?.name);
