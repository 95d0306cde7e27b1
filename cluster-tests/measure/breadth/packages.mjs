// The packages that the tests of the Node client have installed.

import { createRequire } from 'node:module';

export const require = createRequire(new URL('../../../client/node/', import.meta.url));
