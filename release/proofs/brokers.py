"""Runs installed brokers on loopback."""

import os
import re
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import NamedTemporaryFile

from packages.project import ROOT, run

APPS = Path(__file__).parent / "apps"
# Package managers clone the last commit.
REPOSITORY = ROOT.as_uri()
ANY_PORTS = ["--client-addr=127.0.0.1:0", "--admin-addr=127.0.0.1:0"]
PATIENCE_SECONDS = 60


@dataclass
class Started:
    process: subprocess.Popen[bytes]
    # The addresses for clients, as printed.
    urls: list[str]
    console: str


@contextmanager
def running(*command: str | Path, cwd: Path, until: str) -> Iterator[tuple[subprocess.Popen[bytes], re.Match[str]]]:
    """Waits until the output of a command matches a pattern. Ends its own process group afterwards."""
    with NamedTemporaryFile() as log:
        output = Path(log.name)
        process = subprocess.Popen(command, cwd=cwd, stdin=subprocess.DEVNULL, stdout=log, stderr=log, process_group=0)
        try:
            deadline = time.monotonic() + PATIENCE_SECONDS
            while not (found := re.search(until, output.read_text(), re.DOTALL)):
                assert process.poll() is None, f"{command} has ended"
                assert time.monotonic() < deadline, f"{command} printed no address"
                time.sleep(0.05)
            yield process, found
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            # pytest shows it after a failure.
            print(output.read_text())


@contextmanager
def started(*command: str | Path, cwd: Path) -> Iterator[Started]:
    """Waits until a broker has printed its addresses."""
    with running(*command, cwd=cwd, until=r"Clients  (\S+)\n.*Console  (\S+)\n") as (process, found):
        yield Started(process, found[1].split(","), found[2])


@contextmanager
def reserved_ports() -> Iterator[range]:
    """Ports that no other test takes: a listener on the first port of a block reserves it, as in the tests in Rust."""
    for first in range(12_000, 31_200, 32):
        with socket.socket() as lock:
            ports = range(first + 1, first + 7)
            try:
                lock.bind(("127.0.0.1", first))
                lock.listen()
                for port in ports:
                    for kind in socket.SOCK_STREAM, socket.SOCK_DGRAM:
                        with socket.socket(type=kind) as probe:
                            probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            yield ports
            return
    raise AssertionError("all blocks of ports are taken")


def assert_sidecar_serves(*command: str | Path, to: str, cwd: Path) -> None:
    """The command passes its arguments and SIGTERM to a sidecar, and ends with it."""
    with reserved_ports() as ports:
        address = f"127.0.0.1:{ports[0]}"
        with running(*command, "sidecar", "--to", to, "--client-addr", address, cwd=cwd, until=address) as (sidecar, _):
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
