"""The compiled broker for one platform: the content of most packages."""

import re
from dataclasses import dataclass
from pathlib import Path

from . import glibc, inventory
from .project import COMPILER_SECONDS_MAX, ROOT, ReleaseError, put, run
from .target import Target, host


@dataclass(frozen=True)
class Broker:
    target: Target
    # Uses the system's glibc, with its updates and name services: for the Debian package and the image.
    binary: Path
    # Needs no C library: for npm, the wheel and the archive.
    static: Path
    # The module for Node.js.
    native: Path
    # A folder with the licences and the SBOM.
    notices: Path

    def glibc_minor(self) -> int:
        """The dynamic binary runs with this glibc 2.x or a newer one."""
        return max(map(int, re.findall(r"GLIBC_2\.(\d+)", run("readelf", "--version-info", self.binary))))


def compile_for(target: Target) -> tuple[Path, Path, Path]:
    """Returns the dynamic binary, the static one, and the module for Node.js."""
    folder = ROOT / "target"
    command = ["cargo", "build", "--profile=dist", "--locked", f"--target-dir={folder}", "-p", "carillon", "-p", "carillon-node"]
    env = {"BUILD_PROFILE": "dist"}
    cross = []
    built = Path("dist")
    if target != host():
        cross = ["--target", target.triple]
        built = target.triple / built
        env[f"CARGO_TARGET_{target.triple.upper().replace('-', '_')}_LINKER"] = target.tool("gcc")
    if target.processor == "aarch64":
        # Some kernels have pages of 64 KiB, and jemalloc does not start with larger pages than it was built for.
        env["JEMALLOC_SYS_WITH_LG_PAGE"] = "16"
    print(f"compiling for {target.triple}, which takes minutes", flush=True)
    run(*command, *cross, env=env, seconds=COMPILER_SECONDS_MAX)
    run(ROOT / "release/static.sh", *cross, env=env, seconds=COMPILER_SECONDS_MAX)
    return folder / built / "carillon", folder / "static" / built / "carillon", folder / built / "libcarillon_node.so"


def prepare(target: Target, binary: Path, static: Path, native: Path, folder: Path) -> Broker:
    """Puts stripped copies and the notices into `folder`."""
    if "INTERP" in run("readelf", "--program-headers", static):
        raise ReleaseError(f"{static} is linked dynamically: make it with release/static.sh")
    broker = Broker(target, folder / "carillon", folder / "carillon-static", folder / "carillon.node", folder / "notices")
    for licence in ROOT.glob("LICENSE-*"):
        put(broker.notices / licence.name, licence)
    crates = inventory.crates(target)
    put(broker.notices / "THIRD-PARTY-LICENSES.txt", inventory.licences(crates))
    library = glibc.linked_for(target)
    put(broker.notices / "GLIBC-LICENSE.txt", library.notice())
    put(broker.notices / "sbom.cdx.json", inventory.sbom(crates, library.component()))
    run(target.tool("strip"), "-o", broker.binary, binary)
    run(target.tool("strip"), "-o", broker.static, static)
    run(target.tool("strip"), "-o", broker.native, native)
    return broker
