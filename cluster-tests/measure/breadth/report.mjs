// The table of all features, worst first.

import { median } from '../benchmark.mjs';

/** A cost is marked if it grows this much faster than its input, and than the peer's: a large input leaves the processor's caches for both. */
const GROWTH_MAX = 1.5;

function medians({ usual, size, rounds }) {
  const all = rounds.map(({ ours, peer }) => ({ wait: ours.waitUs / peer.waitUs, busy: ours.busyUs / peer.busyUs, ourUs: ours.busyUs, peerUs: peer.busyUs }));
  return { usual, size, ...Object.fromEntries(Object.keys(all[0]).map((figure) => [figure, median(all, figure)])) };
}

function growsTooFast(sizes) {
  return sizes.slice(1).some((large, index) => {
    const growth = (figure) => large[figure] / sizes[index][figure];
    return growth('ourUs') > GROWTH_MAX * Math.max(growth('size'), growth('peerUs'));
  });
}

const rounded = (digits) => new Intl.NumberFormat('en-US', { maximumSignificantDigits: digits }).format;

/** `results` have `through`, `feature`, `unit`, and the rounds of each size. Returns Markdown. */
export function report(results) {
  const worst = ({ sizes }) => Math.max(...sizes.map(({ busy }) => busy));
  const features = results.map((result) => ({ ...result, sizes: result.sizes.map(medians) })).sort((one, other) => worst(other) - worst(one));
  const rows = features.map(({ through, feature, unit, sizes }) => {
    const each = (figure, digits) => sizes.map((size) => rounded(digits)(size[figure])).join('; ');
    const mark = growsTooFast(sizes) ? ' **grows faster than its input**' : '';
    return [feature, through, `${each('usual', 3)} ${unit}`, each('wait', 2), each('busy', 2) + mark, each('ourUs', 2)];
  });
  const head = ['feature', 'through', 'input', 'waiting, × peer', 'processor time, × peer', 'processor time, µs'];
  return [head, head.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}
