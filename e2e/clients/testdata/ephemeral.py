"""The ephemeral entries of features_test.go: ephemeral.py SCENARIO."""

import asyncio
import sys

import mosaik
from support import equal, fails

net, name = mosaik.connect(), "py ephemeral " + sys.argv[1]
net.create_collection("map", name)
services = net.map(name)


def overwrite() -> None:
    with services.put_ephemeral("api/1", None, lease=3) as held:
        services.put("api/1", "permanent")
        assert held.lost.wait(40)


def blocking() -> None:
    with services.put_ephemeral("api/1", {"port": 80}) as held:
        equal(services.get("api/1"), {"port": 80})
        held.update(None)
        equal(services.get("api/1", 0), None)
        fails("aborted", "none", "", services.put_ephemeral("api/1", 2).__enter__)
    fails("aborted", "none", "", lambda: held.update(1))
    fails("failed_precondition", "none", "", lambda: services.put_ephemeral("api/1", 1).update(2))
    equal(list(services.items()), [])
    fails("aborted", "unknown", "", overwrite)
    equal(services.get("api/1"), "permanent")


async def take_turns() -> None:
    tokens = []
    async with mosaik.connect_async() as client:
        leaders = client.map(name)

        async def lead(number: int) -> None:
            async with leaders.put_ephemeral("leader", number, wait=None) as held:
                tokens.append(held.token)
                equal(await leaders.get("leader"), number)
                await held.update("draining")
                equal(await leaders.get("leader"), "draining")

        await asyncio.gather(lead(0), lead(1))
    assert 0 < tokens[0] < tokens[1]


def aio() -> None:
    asyncio.run(take_turns())


globals()[sys.argv[1]]()
