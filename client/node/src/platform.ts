// Finds the compiled broker. Each platform has its own package, an optional dependency of this one.

/** Such as `linux-x64-gnu`. */
export function platform(): string {
  const libc = process.platform !== 'linux' ? '' : hasGlibc() ? '-gnu' : '-musl';
  return `${process.platform}-${process.arch}${libc}`;
}

function hasGlibc(): boolean {
  const report = process.report as unknown as { excludeNetwork: boolean; getReport(): { header: { glibcVersionRuntime?: string } } };
  const { excludeNetwork } = report;
  // Otherwise the report looks up the peer of each socket, and blocks the process while DNS does not answer.
  report.excludeNetwork = true;
  try {
    return report.getReport().header.glibcVersionRuntime !== undefined;
  } finally {
    report.excludeNetwork = excludeNetwork;
  }
}

/** The path of a file in the platform's package, if that is installed. */
export function platformFile(name: string): string | undefined {
  try {
    return require.resolve(`carillon-${platform()}/${name}`);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'MODULE_NOT_FOUND') return undefined;
    throw error;
  }
}

export function missingBroker(): string {
  return (
    `there is no broker for this platform: install the file carillon-${platform()}-VERSION.tgz of the release beside this package, ` +
    "or compile one; docs/INSTALL.md in Carillon's repository describes both"
  );
}
