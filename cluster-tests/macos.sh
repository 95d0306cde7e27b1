#!/usr/bin/env bash
# Type-checks the binary and the Node module for macOS on Apple silicon. Nothing is linked or run: that needs Apple's SDK and a Mac.
set -euo pipefail
cd "$(dirname "$0")/.."
. cluster-tests/need.sh

has_tool macos-rust || exit 0
folder=$PWD/target/macos
mkdir -p "$folder"

# For the C parts of ring. zig has the headers of macOS, but rejects clang's name of the target, which the cc crate passes.
cat > "$folder/cc" << 'END'
#!/usr/bin/env bash
exec zig cc "${@/#--target=*/--target=aarch64-macos}" --target=aarch64-macos
END
chmod +x "$folder/cc"

export PATH=$PWD/target/tools/macos-rust/bin:$PATH ZIG_GLOBAL_CACHE_DIR=$folder/zig ZIG_LOCAL_CACHE_DIR=$folder/zig
export CC_aarch64_apple_darwin=$folder/cc AR_aarch64_apple_darwin='zig ar' RUSTFLAGS='-D warnings'
# conda-forge's Rust for macOS is older than the one that Cargo.toml requires, so it must unlock what has become stable since.
export RUSTC_BOOTSTRAP=1
RUSTFLAGS+=' -A unused-features -Z crate-attr=feature(never_type,result_option_map_or_default,uint_bit_width)'
cargo check --locked --ignore-rust-version --target aarch64-apple-darwin --target-dir "$folder" --package carillon --package carillon-node "$@"
