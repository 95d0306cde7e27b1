"""The wheel, with python-socketio."""

import asyncio
import sys
import venv
from pathlib import Path

import socketio  # type: ignore[import-untyped]
from aiohttp import web
from aiohttp.test_utils import TestServer as WebServer

from brokers import assert_serves, started
from launcher import PATIENCE_SECONDS, reserved_ports
from packages.project import run
from packages.target import host

NAME = "carillon-broker"


async def relayed_event(sender_url: str, receiver_url: str) -> object:
    """What a user of one server receives when another server emits."""
    sender = socketio.AsyncRedisManager(sender_url, write_only=True)
    app = web.Application()
    socketio.AsyncServer(async_mode="aiohttp", client_manager=socketio.AsyncRedisManager(receiver_url)).attach(app)
    async with asyncio.timeout(PATIENCE_SECONDS), WebServer(app) as server, socketio.AsyncSimpleClient() as user:
        await user.connect(str(server.make_url("")), transports=["websocket"], wait_timeout=PATIENCE_SECONDS)
        event = asyncio.create_task(user.receive())
        # The server subscribes in the background.
        while not event.done():
            await sender.emit("news", "hello")
            await asyncio.wait([event], timeout=0.1)
        return event.result()


def test_pip_accepts_the_wheel_for_alpine(packages: Path, tmp_path: Path) -> None:
    # On Alpine, pip also accepts the tags of older versions of musl.
    alpine = [f"--platform=musllinux_1_{minor}_{host().processor}" for minor in [2, 1]]
    run(sys.executable, "-m", "pip", "download", "--no-index", "--no-deps", "-f", packages, *alpine, NAME, cwd=tmp_path)


def test_python_socketio_works_on_carillon_dev(packages: Path, tmp_path: Path) -> None:
    venv.create(tmp_path, symlinks=True)
    run(
        sys.executable,
        "-m",
        "pip",
        "--python",
        tmp_path,
        "install",
        "--no-index",
        "--find-links",
        packages,
        NAME,
        cwd=tmp_path,
    )
    assert_serves(tmp_path / "bin/carillon", tmp_path)
    with reserved_ports() as ports:
        flags = [f"--client-port={ports[0]}", f"--peer-port={ports[0]}", f"--admin-port={ports[3]}"]
        with started(tmp_path / "bin/carillon", "dev", *flags, cwd=tmp_path) as cluster:
            assert asyncio.run(relayed_event(cluster.urls[0], cluster.urls[2])) == ["news", "hello"]
