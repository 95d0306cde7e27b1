"""Like unchanged.mjs, with python-socketio and redis-py at their defaults. It runs in the network of an application's pod."""

import os
from pathlib import Path

import socketio
from aiohttp import web

# Outside of the test's cluster, the name could lead anywhere.
Path("/run/carillon-kubernetes").stat()
manager = socketio.AsyncRedisManager(os.environ["REDIS_URL"])
# Concurrent handlers would publish on several connections, which have no common order.
server = socketio.AsyncServer(async_mode="aiohttp", client_manager=manager, async_handlers=False)


@server.event
async def enter(sid, request):
    await server.enter_room(sid, request["rooms"][0])
    return {"ok": True}


@server.event
async def say(_sid, request):
    await server.emit("message", {"text": request["text"]}, room=request["room"])
    return {"ok": True}


application = web.Application()
server.attach(application)
web.run_app(application, port=3002, print=None)
