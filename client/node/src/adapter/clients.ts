import type { Carillon } from '../carillon.js';
import { CarillonError } from '../error.js';

export type Clients = Pick<Carillon, 'pub' | 'sub'>;

/** Throws unless the first argument of `caller` is the result of `connect`. */
export function checkClients(caller: string, clients: Partial<Clients> | undefined): void {
  for (const client of [clients?.pub, clients?.sub]) {
    if (typeof client?.ask !== 'function')
      throw new CarillonError('INVALID', `${caller} takes the result of connect, not single clients; use ${caller}(connect(address))`);
    if (typeof client.scanStream !== 'function')
      throw new CarillonError('INVALID', `${caller} cannot use api "node-redis"; give it a connect(address) without that option`);
  }
}
