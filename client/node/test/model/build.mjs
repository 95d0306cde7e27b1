// The build under test.

import { load } from '../pods/builds.mjs';

export const { connect, countUsers, createAdapter, createEmitter, drain, synchronize } = await load();

// Many programs skip the middleware on purpose.
process.removeAllListeners('warning').on('warning', (warning) => warning.code === 'CARILLON_SKIPPED_MIDDLEWARE' || console.warn(warning));
