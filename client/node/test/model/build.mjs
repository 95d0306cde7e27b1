// The build under test.

import { load } from '../pods/builds.mjs';

export const { connect, countUsers, createAdapter, createEmitter, drain, synchronize } = await load();
