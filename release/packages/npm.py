"""The client for Node.js, and a package with the broker for each platform. None of them runs a script when it is installed."""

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
    _pack(client_manifest() | {"optionalDependencies": {target.npm_package: VERSION for target in targets}}, stage, out)


def pack_broker(broker: Broker, stage: Path, out: Path) -> None:
    copytree(broker.notices, stage)
    put(stage / "carillon", broker.binary, 0o755)
    put(stage / "carillon.node", broker.native)
    manifest: dict[str, object] = {
        "name": broker.target.npm_package,
        "version": VERSION,
        "description": f"The broker of the package carillon, for {broker.target.triple}",
        "license": LICENCE,
        "os": ["linux"],
        "cpu": [broker.target.npm],
        "libc": ["glibc"],
        # Yarn cannot run a binary inside its archives.
        "preferUnplugged": True,
    }
    _pack(manifest, stage, out)


def _name_file(link: re.Match[str]) -> str:
    """A link to the checkout leads nowhere in a package."""
    return f"{link[1]} (`{(CLIENT / link[2]).resolve().relative_to(ROOT)}` in the repository)"


def _pack(manifest: dict[str, object], stage: Path, out: Path) -> None:
    put(stage / "package.json", json.dumps(manifest, indent=2))
    (out / "npm").mkdir(exist_ok=True)
    run("npm", "pack", "--offline", "--pack-destination", out / "npm", cwd=stage)
