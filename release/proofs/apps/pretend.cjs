// With `node --require`, the process reports the platform in PRETEND, such as `darwin-arm64`, and has no glibc.

const [platform, arch] = String(process.env.PRETEND).split('-');
Object.defineProperties(process, { platform: { value: platform }, arch: { value: arch } });
process.report.getReport = () => ({ header: {}, sharedObjects: ['/lib/ld-musl.so.1'] });
