"""The client for Node.js, and a package with the broker for each platform. None of them runs a script when it is installed.

`npm/registry` has the packages to publish. `npm/` has only a client whose optional dependencies are those files: npm would make a
platform's file on its command line a required dependency, which fails on every other platform.
"""

import json
import re
from pathlib import Path
from shutil import copytree

from .broker import Broker
from .manifests import client_manifest
from .project import CLIENT, LICENCE, ROOT, VERSION, put, run
from .target import Target

RELATIVE_LINK = r"\[([^]]+)\]\(([^):#]+)(?:#[^)]*)?\)"


def pack_client(targets: list[Target], stage: Path, out: Path) -> None:
    run(CLIENT / "build.sh")
    copytree(CLIENT / "dist", stage / "dist")
    put(stage / "README.md", re.sub(RELATIVE_LINK, _name_file, (CLIENT / "README.md").read_text()))
    for path in ROOT.glob("LICENSE-*"):
        put(stage / path.name, path)
    versions = {target.npm_package: VERSION for target in targets}
    _pack(client_manifest() | {"optionalDependencies": versions}, stage, out / "npm/registry")
    # npm resolves these paths from the folder of the client's file.
    files = {name: f"file:registry/{name}-{VERSION}.tgz" for name in versions}
    _pack(client_manifest() | {"optionalDependencies": files, "private": True}, stage, out / "npm")


def pack_broker(broker: Broker, stage: Path, out: Path) -> None:
    copytree(broker.notices, stage)
    put(stage / "carillon", broker.static, 0o755)
    put(stage / "carillon.node", broker.native)
    manifest: dict[str, object] = {
        "name": broker.target.npm_package,
        "version": VERSION,
        "description": f"The broker of the package carillon, for Linux on {broker.target.processor}",
        "license": LICENCE,
        # No "libc": the binary also runs on Alpine.
        "os": ["linux"],
        "cpu": [broker.target.npm],
        # Yarn cannot run a binary inside its archives.
        "preferUnplugged": True,
    }
    _pack(manifest, stage, out / "npm/registry")


def _name_file(link: re.Match[str]) -> str:
    """A link to the checkout leads nowhere in a package."""
    return f"{link[1]} (`{(CLIENT / link[2]).resolve().relative_to(ROOT)}` in the repository)"


def _pack(manifest: dict[str, object], stage: Path, out: Path) -> None:
    put(stage / "package.json", json.dumps(manifest, indent=2))
    out.mkdir(parents=True, exist_ok=True)
    run("npm", "pack", "--offline", "--pack-destination", out, cwd=stage)
