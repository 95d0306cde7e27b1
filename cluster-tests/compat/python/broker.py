"""The broker under test, chosen by the same environment variables as in lib/broker.mjs."""

import os
import pathlib
import shutil
import socket
import subprocess
import tempfile
import time

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
START_TIMEOUT_SECONDS = 10
THROUGH_SIDECAR = os.environ.get("COMPAT_SIDECAR") == "1"

# As in ../lib/ports.mjs: below Linux's range for outgoing connections.
FIRST_PORT = 31_200
BLOCK_PORTS = 16
BLOCKS = 97


class Broker:
    def __init__(self, flags=()):
        """`flags` are additional flags of this broker."""
        self._flags = list(flags)
        self.name = "redis" if self.is_redis() else "carillon"
        self.binary = "redis-server" if self.name == "redis" else _carillon_binary()
        self.port = free_port()
        self._folder = tempfile.mkdtemp(prefix="carillon-compat-")
        self._log = (pathlib.Path(self._folder) / "compat.log").open("w+")
        self._processes = []
        self._launch(self._command())
        if THROUGH_SIDECAR:
            node = f"127.0.0.1:{self.port}"
            self.port = free_port()
            self._launch([self.binary, "sidecar", "--to", node, "--client-addr", f"127.0.0.1:{self.port}"])
        self.url = f"redis://127.0.0.1:{self.port}"

    @staticmethod
    def is_redis():
        return os.environ.get("BROKER") == "redis"

    def version(self):
        words = subprocess.run([self.binary, "--version"], capture_output=True, text=True, check=True).stdout
        return next(word.removeprefix("v=") for word in words.split() if any(c.isdigit() for c in word))

    def stop(self):
        died = [process for process in self._processes if process.poll() is not None]
        self._kill()
        printed = self._printed()
        self._log.close()
        shutil.rmtree(self._folder)
        assert not died, f"{died} died during the tests; it printed:\n{printed}"

    def _launch(self, command):
        self._processes.append(subprocess.Popen(command, stdout=self._log, stderr=subprocess.STDOUT))
        try:
            self._await_ping()
        except AssertionError:
            self._kill()
            raise

    def _kill(self):
        for process in self._processes:
            process.kill()
            process.wait()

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
        own = ["--admin-addr", "127.0.0.1:0", "--data-dir", data, "--log-level", "warn"]
        return [self.binary, "serve", "--client-addr", address, *own, *self._flags]

    def _await_ping(self):
        deadline = time.monotonic() + START_TIMEOUT_SECONDS
        while True:
            try:
                with socket.create_connection(("127.0.0.1", self.port), timeout=1) as connection:
                    connection.sendall(b"PING\r\n")
                    if connection.recv(64).startswith(b"+PONG"):
                        return
            except OSError:
                pass
            assert time.monotonic() < deadline, f"{self.binary} does not answer PING; it printed:\n{self._printed()}"
            time.sleep(0.02)  # a port that is not open yet has no event to wait for

    def _printed(self):
        self._log.seek(0)
        return self._log.read()


def _carillon_binary():
    binary = os.environ.get("CARILLON_BIN") or str(REPOSITORY / "target/release/carillon")
    assert pathlib.Path(binary).exists(), f"no broker at {binary}: build it, set CARILLON_BIN, or set BROKER=redis"
    return binary


def free_port():
    """A port that no other test takes before a server listens on it."""
    if not _reserved:
        _reserved.extend(_reserve_block())
    return _reserved.pop()


_reserved = []
_locks = []


def _reserve_block():
    """The free ports of a block that this process keeps until it ends. The blocks are those of ../lib/ports.mjs."""
    for offset in range(BLOCKS):
        first = FIRST_PORT + (os.getpid() + offset) % BLOCKS * BLOCK_PORTS
        lock = _listen(first)
        if lock:
            _locks.append(lock)
            return [port for port in range(first + 1, first + BLOCK_PORTS) if _is_free(port)]
    raise RuntimeError(f"no block of free ports between {FIRST_PORT} and {FIRST_PORT + BLOCKS * BLOCK_PORTS}")


def _is_free(port):
    server = _listen(port)
    if server:
        server.close()
    return server is not None


def _listen(port):
    server = socket.socket()
    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        server.bind(("127.0.0.1", port))
        server.listen()
        return server
    except OSError:
        server.close()
        return None
