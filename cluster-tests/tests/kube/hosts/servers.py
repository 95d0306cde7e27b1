"""Like servers.mjs, with python-socketio and redis-py: `servers.py PAGE`."""

import asyncio
import json
import sys
from pathlib import Path

import socketio
from aiohttp import web


async def serve(code):
    names = {}
    exec(code, names)
    server = socketio.AsyncServer(async_mode="aiohttp", client_manager=names["manager"])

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
    runner = web.AppRunner(application)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    return f"127.0.0.1:{runner.addresses[0][1]}"


async def main(code):
    print(json.dumps({"redis-py": [await serve(code), await serve(code)]}), flush=True)
    await asyncio.Event().wait()


# Outside of the test's cluster, the names could lead anywhere.
Path("/run/carillon-kubernetes").stat()
asyncio.run(main(Path(sys.argv[1]).read_text().split("```python\n")[1].split("```")[0]))
