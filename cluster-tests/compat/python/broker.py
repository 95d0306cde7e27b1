"""The broker under test, chosen by the same environment variables as in lib/broker.mjs."""

import os
import pathlib
import socket
import subprocess
import tempfile
from contextlib import ExitStack

from launcher import reserved_ports, running

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
THROUGH_SIDECAR = os.environ.get("COMPAT_SIDECAR") == "1"


class Broker:
    def __init__(self, flags=()):
        """`flags` are additional flags of this broker."""
        self._flags = list(flags)
        self.name = "redis" if self.is_redis() else "carillon"
        self.binary = "redis-server" if self.name == "redis" else _carillon_binary()
        self._processes = []
        with ExitStack() as stack:
            ports = stack.enter_context(reserved_ports())
            self._folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="carillon-compat-"))
            self.port, self.admin_addr = ports[0], f"127.0.0.1:{ports[2]}"
            self._launch(stack, self._command())
            if THROUGH_SIDECAR:
                node = f"127.0.0.1:{self.port}"
                self.port = ports[1]
                self._launch(stack, [self.binary, "sidecar", "--to", node, "--client-addr", f"127.0.0.1:{self.port}"])
            self._stack = stack.pop_all()
        self.url = f"redis://127.0.0.1:{self.port}"

    @staticmethod
    def is_redis():
        return os.environ.get("BROKER") == "redis"

    def version(self):
        words = subprocess.run([self.binary, "--version"], capture_output=True, text=True, check=True).stdout
        return next(word.removeprefix("v=") for word in words.split() if any(c.isdigit() for c in word))

    def stop(self):
        died = [process for process in self._processes if process.poll() is not None]
        self._stack.close()
        assert not died, f"{died} died during the tests"

    def _launch(self, stack, command):
        process, _ = stack.enter_context(running(*command, cwd=pathlib.Path.cwd(), until=lambda _: self._answers_ping()))
        self._processes.append(process)

    def _command(self):
        address = f"127.0.0.1:{self.port}"
        if self.name == "redis":
            return [
                self.binary,
                "--port",
                str(self.port),
                "--bind",
                "127.0.0.1",
                "--save",
                "",
                "--dir",
                self._folder,
                *self._flags,
            ]
        data = str(pathlib.Path(self._folder) / "data")
        own = ["--admin-addr", self.admin_addr, "--data-dir", data, "--log-level", "warn"]
        return [self.binary, "serve", "--client-addr", address, *own, *self._flags]

    def _answers_ping(self):
        try:
            with socket.create_connection(("127.0.0.1", self.port), timeout=1) as connection:
                connection.sendall(b"PING\r\n")
                return connection.recv(64).startswith(b"+PONG")
        except OSError:
            return False


def _carillon_binary():
    binary = os.environ.get("CARILLON_BIN") or str(REPOSITORY / "target/release/carillon")
    assert pathlib.Path(binary).exists(), f"no broker at {binary}: build it, set CARILLON_BIN, or set BROKER=redis"
    return binary
