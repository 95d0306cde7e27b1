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

  /** Applies a `login` of a step. */
  change(login) {
    if (login in this.auth) this.auth[login] += 1;
    else [this.#cookie, this.#isGuest] = [this.#cookie + 1, login === 'logout'];
  }

  /** A session continues only for the same owner. A guest is none. */
  ownerIn({ noLogins }) {
    return noLogins ? JSON.stringify(this.auth) : personIn(this.handshake);
  }
}

function personIn({ auth, headers }) {
  return headers.cookie === 'guest' ? undefined : `${auth.account}.${headers.cookie}`;
}

/** The work of the middleware. It stores nothing for a guest. */
export function storeUser(socket, { lazy }) {
  const name = personIn(socket.handshake);
  if (name === undefined || (lazy && socket.data.user)) return;
  socket.data.user = { name, token: socket.handshake.auth.token };
}

export const identify = async (socket) => (socket.nsp.name === SIDE ? 'anybody' : socket.data.user?.name);
