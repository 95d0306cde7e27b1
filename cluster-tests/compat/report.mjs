// Compares the list of tested packages in the manual with results/compat.json:
//
//   node report.mjs --check PAGE.md  fails if they differ
//   node report.mjs --write PAGE.md  replaces the list

import { readFileSync, writeFileSync } from 'node:fs';

const LIST = /(?<=<!--generated:packages-->\n)[^]*?(?=\.\n<!--end-->)/;
const SEPARATOR = ',\n';

const [action, file] = process.argv.slice(2);
if (!['--check', '--write'].includes(action) || !file) throw new Error('usage: report.mjs --check|--write PAGE.md');

const results = JSON.parse(readFileSync(new URL('./results/compat.json', import.meta.url), 'utf8'));
const failed = results.filter((row) => !row.pass);
if (failed.length > 0) throw new Error(`these have failed: ${JSON.stringify(failed)}`);

const adapterOf = (row) => /^@socket\.io\S+ [\d.]+/.exec(row.adapter) ?? [];
const names = results.flatMap((row) => [`${row.package} ${row.version}`, ...adapterOf(row)]);
const tested = [...new Set(names)].filter((name) => !name.startsWith('carillon')).sort();

const page = readFileSync(file, 'utf8');
const listed = LIST.exec(page)?.[0].split(SEPARATOR);
if (!listed) throw new Error(`${file} needs a list between the lines <!--generated:packages--> and <!--end-->`);

if (action === '--write') {
  writeFileSync(file, page.replace(LIST, tested.join(SEPARATOR)));
} else {
  const missing = tested.filter((name) => !listed.includes(name));
  // A run with the main clients tests only some of them.
  const untested = process.env.COMPAT_CLIENTS === 'main' ? [] : listed.filter((name) => !tested.includes(name));
  if (missing.length + untested.length > 0) {
    console.error({ missing, untested }, `run run.sh with all clients, then 'node report.mjs --write ${file}'`);
    process.exitCode = 1;
  }
}
