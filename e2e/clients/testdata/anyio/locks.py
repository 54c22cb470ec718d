"""The program of TestAnyio. Its leases last an hour, so a lock that was not released stays held."""

import asyncio
import random
import socket
import unittest.mock

import anyio
import mosaik
import uvicorn
from starlette.applications import Starlette
from starlette.responses import StreamingResponse
from starlette.routing import Route

net = mosaik.connect_async()


async def expect_free(keys):
    for key in keys:
        async with net.keyed_lock("keys", key, wait=20):
            pass


async def timeouts():
    """A timeout ends the wait for a lock, its block or its release."""

    async def use(key):
        with anyio.move_on_after(random.random() * 0.04):
            async with net.keyed_lock("keys", key, lease=3600):
                await asyncio.sleep(0.01)

    for key in range(60):
        await asyncio.gather(use(key), use(key))
    await expect_free(range(60))


async def browser_leaves():
    """A streaming response holds a lock, and its browser disconnects."""

    async def words(key):
        async with net.keyed_lock("keys", key, lease=3600):
            while True:
                yield "data: word\n\n"
                await asyncio.sleep(0.05)

    async def respond(request):
        return StreamingResponse(words(request.path_params["key"]))

    listener, keys = socket.create_server(("127.0.0.1", 0)), [f"browser{i}" for i in range(10)]
    server = uvicorn.Server(uvicorn.Config(Starlette(routes=[Route("/{key}", respond)]), log_level="warning"))
    serving = asyncio.create_task(server.serve([listener]))
    for key in keys:
        reader, writer = await asyncio.open_connection(*listener.getsockname())
        writer.write(f"GET /{key} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        await reader.readuntil(b"word")
        writer.close()
    await expect_free(keys)
    server.should_exit = True
    await serving


async def last_statement():
    """The event loop ends right after a cancellation."""
    with anyio.CancelScope() as scope:
        async with net.keyed_lock("keys", "last", lease=3600):
            scope.cancel()
            await asyncio.sleep(3600)


async def group_at_exit():
    """asyncio.run cancels a task group whose tasks hold locks, and the releases are slow."""

    async def hold(key, task_status):
        async with net.keyed_lock("keys", key, lease=3600):
            task_status.started()
            await asyncio.sleep(3600)

    async def service():
        async with anyio.create_task_group() as group:
            for key in exit_keys:
                await group.start(hold, key)
            started.set()

    async def send_late(request):
        await asyncio.sleep(0.2)
        return await send(request)

    started, send = asyncio.Event(), net._transport.send
    services.append(asyncio.create_task(service()))
    await started.wait()
    unittest.mock.patch.object(net._transport, "send", send_late).start()


exit_keys, services = [f"exit{i}" for i in range(8)], []
asyncio.run(net.create_collection("keyedlock", "keys"))
for case in timeouts, browser_leaves, last_statement:
    asyncio.run(case())
asyncio.run(expect_free(["last"]))
asyncio.run(group_at_exit())
unittest.mock.patch.stopall()
asyncio.run(expect_free(exit_keys))
