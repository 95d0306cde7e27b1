"""Facts about the project, and how its tools are run."""

import shlex
import subprocess
import tomllib
from collections.abc import Mapping
from os import environ
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CLIENT = ROOT / "client/node"
HELM = ROOT / "target/tools/kubectl-helm/bin/helm"
PACKAGES = ROOT / "target/packages"

_WORKSPACE = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]
VERSION: str = _WORKSPACE["version"]
LICENCE: str = _WORKSPACE["license"]
SUMMARY = "Replicated pub/sub broker that takes the place of Redis behind Socket.IO"

# Enough for a slow registry, and for a compiler on two busy cores.
TOOL_SECONDS_MAX = 300
COMPILER_SECONDS_MAX = 3600


class ReleaseError(Exception):
    """A failure whose text is enough for the user."""


def run(*command: str | Path, cwd: Path = ROOT, env: Mapping[str, str] | None = None, seconds: int = TOOL_SECONDS_MAX) -> str:
    """Returns the standard output of a command. `env` adds variables."""
    line = shlex.join(map(str, command))
    try:
        ended = subprocess.run(
            command,
            cwd=cwd,
            env={**environ, **(env or {})},
            timeout=seconds,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )
    except FileNotFoundError as error:
        raise ReleaseError(f"{command[0]} is missing: install it") from error
    except subprocess.TimeoutExpired as error:
        raise ReleaseError(f"{line} did not end within {seconds} s: run it in {cwd} to see why") from error
    if ended.returncode != 0:
        raise ReleaseError(f"{line} ended with code {ended.returncode}:\n{ended.stdout}{ended.stderr}")
    return ended.stdout


def put(path: Path, content: str | bytes | Path, mode: int = 0o644) -> None:
    """Writes a file, or copies one, and creates its folders."""
    data = content.read_bytes() if isinstance(content, Path) else content
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data.encode() if isinstance(data, str) else data)
    path.chmod(mode)
