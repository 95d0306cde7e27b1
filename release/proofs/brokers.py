"""Runs installed brokers on loopback."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from launcher import PATIENCE_SECONDS, reserved_ports, running
from packages.project import ROOT, run

APPS = Path(__file__).parent / "apps"
# Package managers clone the last commit.
REPOSITORY = ROOT.as_uri()
ANY_PORTS = ["--client-addr=127.0.0.1:0", "--admin-addr=127.0.0.1:0"]
ADDRESSES = re.compile(r"Clients  (\S+)\n.*Console  (\S+)\n", re.DOTALL)


@dataclass
class Started:
    process: subprocess.Popen[bytes]
    # The addresses for clients, as printed.
    urls: list[str]
    console: str


@contextmanager
def started(*command: str | Path, cwd: Path) -> Iterator[Started]:
    """Waits until a broker has printed its addresses."""
    with running(*command, cwd=cwd, until=ADDRESSES.search) as (process, found):
        yield Started(process, found[1].split(","), found[2])


def assert_sidecar_serves(*command: str | Path, to: str, cwd: Path) -> None:
    """The command passes its arguments and SIGTERM to a sidecar, and ends with it."""
    with reserved_ports() as ports:
        address = f"127.0.0.1:{ports[0]}"
        flags = ["--to", to, "--client-addr", address]
        with running(*command, "sidecar", *flags, cwd=cwd, until=lambda output: address in output) as (sidecar, _):
            assert run(*command, "pub", "--server", address, "news", "hello", cwd=cwd) == "0\n"
            sidecar.terminate()
            assert sidecar.wait(PATIENCE_SECONDS) == 0


def assert_serves(binary: Path, folder: Path) -> None:
    """A node and a sidecar start, answer, and stop gracefully."""
    with started(binary, *ANY_PORTS, cwd=folder) as node:
        assert run(binary, "pub", "--server", node.urls[0], "news", "hello", cwd=folder) == "0\n"
        assert_sidecar_serves(binary, to=node.urls[0], cwd=folder)
        node.process.terminate()
        assert node.process.wait(PATIENCE_SECONDS) == 0
