// Finds the compiled broker. Each platform has its own package, an optional dependency of this one.

/** Such as `linux-x64-gnu`. */
export function platform(): string {
  const libc = process.platform !== 'linux' ? '' : hasGlibc() ? '-gnu' : '-musl';
  return `${process.platform}-${process.arch}${libc}`;
}

export function isMusl(): boolean {
  return platform().endsWith('-musl');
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
  // Linux has one package for all C libraries, because the binary is static. Only the module for Node.js needs glibc.
  const suffix = process.platform === 'linux' ? '-gnu' : '';
  try {
    return require.resolve(`carillon-${process.platform}-${process.arch}${suffix}/${name}`);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'MODULE_NOT_FOUND') return undefined;
    throw error;
  }
}

const FROM_RELEASE = 'install the files of a release, with optional dependencies: npm install ./packages/npm/*.tgz';

/** The problem, and the ways to get the command on this platform. */
export function missingBinary(problem: string): string {
  return withWays(problem, [
    process.platform === 'win32'
      ? 'use WSL 2'
      : 'install Rust (https://rustup.rs), a C compiler and make; after npm install git+REPOSITORY, npx carillon compiles the broker',
    ...(process.platform === 'linux' && process.arch === 'x64' ? [FROM_RELEASE] : []),
    'build the container image in a checkout: docker build --file deploy/Dockerfile --tag carillon .',
  ]);
}

/** Why `Broker.start()` has no module, and the ways to get a broker. */
export function missingModule(): string {
  const reason = isMusl() ? 'the released module needs glibc, and this system has musl' : 'its module is not installed';
  return withWays(`Broker.start() has no broker for this platform (${platform()}): ${reason}`, [
    'run the broker as its own process (npx carillon), and use connect()',
    ...(isMusl() ? ['use an image with glibc, such as node:slim'] : []),
    ...(platform() === 'linux-x64-gnu' ? [FROM_RELEASE] : []),
    process.platform === 'win32'
      ? 'use WSL 2'
      : 'run client/node/native/build.sh in a checkout, and set CARILLON_NATIVE to the file that it prints',
  ]);
}

function withWays(problem: string, ways: string[]): string {
  const lines = ways.map((way) => `  - ${way}`);
  return [`${problem}. You can:`, ...lines, "See docs/INSTALL.md in Carillon's repository."].join('\n');
}
