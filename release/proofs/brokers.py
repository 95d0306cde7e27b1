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
def started(*command: str | Path, cwd: Path) -> Iterator[Started]:
    """Waits until a broker has printed its addresses. Ends its own process group afterwards."""
    with NamedTemporaryFile() as log:
        output = Path(log.name)
        process = subprocess.Popen(command, cwd=cwd, stdin=subprocess.DEVNULL, stdout=log, stderr=log, process_group=0)
        try:
            deadline = time.monotonic() + PATIENCE_SECONDS
            while not (found := re.search(r"Clients  (\S+)\n.*Console  (\S+)\n", output.read_text(), re.DOTALL)):
                assert process.poll() is None, f"{command} has ended"
                assert time.monotonic() < deadline, f"{command} printed no address"
                time.sleep(0.05)
            yield Started(process, found[1].split(","), found[2])
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            # pytest shows it after a failure.
            print(output.read_text())


@contextmanager
def reserved_ports() -> Iterator[range]:
    """Ports that no other test takes: a listener on the first port of a block reserves it, as in cluster-tests/src/ports.rs."""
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


def assert_serves(binary: Path, folder: Path) -> None:
    """A node starts, answers, and stops gracefully."""
    with started(binary, *ANY_PORTS, cwd=folder) as node:
        assert run(binary, "pub", "--server", node.urls[0], "news", "hello", cwd=folder) == "0\n"
        node.process.terminate()
        assert node.process.wait(PATIENCE_SECONDS) == 0
