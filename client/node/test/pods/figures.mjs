// The tables of the measurements.

export const percentile = (values, share) => values.toSorted((a, b) => a - b)[Math.ceil(share * values.length) - 1];
export const sum = (values) => values.reduce((total, value) => total + value, 0);
export const printRow = (cells) => console.log(`| ${cells.map((cell) => cell.toLocaleString('en-US')).join(' | ')} |`);

export function printHead(names) {
  printRow(names);
  console.log(`${'|---'.repeat(names.length)}|`);
}
