"""Copies the version of Cargo.toml to the other manifests, and derives the root's package.json. `--check` only compares."""

import json
import re
import sys
from pathlib import Path

from .project import CLIENT, ROOT, VERSION

NUMBERS = r"\d+\.\d+\.\d+"

# What precedes the version in each file.
BEFORE_VERSION = {
    "client/node/package.json": r'"name": "carillon",\s+"version": "',
    "client/node/package-lock.json": r'"name": "carillon",\s+"version": "',
    "deploy/helm/carillon/Chart.yaml": r"\nversion: |\nappVersion: ",
    "deploy/helm/carillon-sidecar/Chart.yaml": r"\nversion: |\nappVersion: ",
    "deploy/kustomize/components/sidecar/patch/container.yaml": r"image: carillon:",
    "deploy/kustomize/base/kustomization.yaml": r"newTag: |/carillon:",
    "deploy/examples/bridge.yaml": r"image: carillon:",
    "deploy/examples/kubernetes-chat/chat.yaml": r"image: carillon-chat:",
    "deploy/README.md": r"/carillon(?:-chat)?:|newTag: |\n  tag: |\n    version: ",
    "docs/CONNECTING.md": r"/carillon:",
    "docs/OPERATION.md": r"image: carillon:|  \d {8}",
    "docs/TUTORIAL.md": r"/carillon:|\n  tag: |  0 {8}",
    "docs/INSTALL.md": r"carillon[-_:]",
}

# The compiler, and the types that the client's source imports.
BUILD_DEPENDENCIES = ["@types/node", "ioredis", "socket.io", "socket.io-adapter", "typescript"]

# For `npx carillon`, which compiles the broker. Cargo reads the manifest and lists the targets of every member of the workspace.
BROKER_SOURCE = [
    "/.cargo",
    "/Cargo.*",
    "/broker",
    "/proto",
    *(f"/{folder}/**/{name}" for folder in ["client", "cluster-tests", "fuzz"] for name in ["Cargo.toml", "*.rs"]),
]


def client_manifest() -> dict[str, object]:
    """The client's package.json without the fields for its development."""
    manifest = json.loads((CLIENT / "package.json").read_text()) | {"version": VERSION}
    return {key: value for key, value in manifest.items() if key not in {"scripts", "devDependencies", "files"}}


def root_manifest() -> dict[str, object]:
    """npm installs from a git address only if the package is at the root of the repository."""
    locked = json.loads((CLIENT / "package-lock.json").read_text())["packages"]
    return {
        "//": "For npm install from a git address. Written by release/run.sh sync, from client/node/package.json.",
        **client_manifest(),
        "private": True,
        "files": ["/dist", "/LICENSE-*", *BROKER_SOURCE],
        "scripts": {"prepare": "tsc -p client/node --outDir dist && tsc -p client/node/tsconfig.esm.json --outDir dist/esm"},
        "devDependencies": {name: locked[f"node_modules/{name}"]["version"] for name in BUILD_DEPENDENCIES},
    }


def outdated() -> dict[Path, str]:
    """The files that differ, with their correct texts."""
    if not re.fullmatch(NUMBERS, VERSION):
        sys.exit(f"the version {VERSION} in Cargo.toml is not supported: use three numbers without a suffix")
    texts = {ROOT / "package.json": json.dumps(root_manifest(), indent=2) + "\n"}
    for name, before in BEFORE_VERSION.items():
        texts[ROOT / name], count = re.subn(rf"({before}){NUMBERS}", rf"\g<1>{VERSION}", (ROOT / name).read_text())
        if count == 0:
            sys.exit(f"{name} has no version after {before}: adapt BEFORE_VERSION in {__file__}")
    return {path: text for path, text in texts.items() if not path.exists() or path.read_text() != text}


def check() -> None:
    if paths := outdated():
        sys.exit(f"out of date: {', '.join(map(str, paths))}; run release/run.sh sync")


if __name__ == "__main__":
    if "--check" in sys.argv:
        check()
    else:
        for path, text in outdated().items():
            path.write_text(text)
