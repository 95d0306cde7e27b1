"""Runs servers on free ports of loopback, for all tests in Python."""

import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import TypeVar

PATIENCE_SECONDS = 60

Found = TypeVar("Found")

# A signal to our process group misses the servers, which have their own. Treat it as Ctrl-C, so that `running` ends them.
for number in signal.SIGTERM, signal.SIGHUP:
    if signal.getsignal(number) == signal.SIG_DFL:
        signal.signal(number, signal.default_int_handler)


@contextmanager
def running(
    *command: str | Path, cwd: Path, until: Callable[[str], Found | None]
) -> Iterator[tuple[subprocess.Popen[bytes], Found]]:
    """Starts a command, and calls `until` with its output until the result is true. Ends its own process group afterwards."""
    with NamedTemporaryFile() as log:
        output = Path(log.name)
        process = subprocess.Popen(command, cwd=cwd, stdin=subprocess.DEVNULL, stdout=log, stderr=log, process_group=0)
        try:
            deadline = time.monotonic() + PATIENCE_SECONDS
            while not (found := until(output.read_text())):
                assert process.poll() is None, f"{command} has ended"
                assert time.monotonic() < deadline, f"{command} is not ready after {PATIENCE_SECONDS} s"
                time.sleep(0.02)
            yield process, found
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            # pytest shows it after a failure.
            print(output.read_text())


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
