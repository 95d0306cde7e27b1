// The build under test.

import { load } from '../pods/builds.mjs';

export const { connect, countUsers, createAdapter, createEmitter, drain, synchronize } = await load();

// Programs cause the adapter's warnings on purpose.
process.removeAllListeners('warning').on('warning', (warning) => warning.code?.startsWith('CARILLON_') || console.warn(warning));
