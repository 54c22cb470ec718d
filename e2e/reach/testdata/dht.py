"""Runs a DHT of libtorrent nodes with their default limits, and bootstrap routers in front of it.

The routers are not libtorrent. Like the public routers, they store nothing, give no token, and return random nodes.
The script writes "ready" to standard error when the nodes know each other.
"""

import argparse
import os
import random
import select
import socket
import sys
import time

import libtorrent as lt

PORT = 6881


class Router:
    """A bootstrap router. spec has its address, its port, and how many nodes it returns to new and to known clients."""

    def __init__(self, spec: str) -> None:
        address, port, first, again = spec.split(",")
        self.first, self.again = int(first), int(again)
        self.id = os.urandom(20)
        self.clients: set[str] = set()
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((address, int(port)))

    def fileno(self) -> int:
        return self.socket.fileno()

    def respond(self, nodes: list[bytes]) -> None:
        packet, sender = self.socket.recvfrom(2000)
        query = lt.bdecode(packet)
        if query and query.get(b"q") in (b"get_peers", b"find_node", b"get"):
            some = random.sample(nodes, self.again if sender[0] in self.clients else self.first)
            self.clients.add(sender[0])
            response = {"t": query[b"t"], "y": "r", "r": {"id": self.id, "nodes": b"".join(some)}}
            self.socket.sendto(lt.bencode(response), sender)


def state(session: lt.session) -> dict[bytes, list[bytes]]:
    return session.save_state().get(b"dht state", {})


def start_nodes(addresses: list[str], watch_bans: bool) -> list[lt.session]:
    """Starts a node at each address, and returns when each knows at least half of the others."""
    sessions = [
        lt.session({
            "listen_interfaces": f"{address}:{PORT}",
            "dht_bootstrap_nodes": "",
            "enable_lsd": False,
            "enable_upnp": False,
            "enable_natpmp": False,
            "alert_mask": lt.alert.category_t.dht_log_notification if watch_bans else 0,
        })
        for address in addresses
    ]
    while not all(state(session).get(b"node-id") for session in sessions):
        time.sleep(0.1)
    count = len(addresses)
    while lacking := [i for i, session in enumerate(sessions) if len(state(session).get(b"nodes", [])) < count // 2]:
        for step in random.sample(range(1, count), count - 1):
            for i in lacking:
                sessions[i].add_dht_node((addresses[(i + step) % count], PORT))
            time.sleep(0.08)  # This stays within a node's upload limit.
    return sessions


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("addresses", nargs="+")
    parser.add_argument("--router", type=Router, action="append", default=[])
    parser.add_argument("--watch-bans", action="store_true", help="log each address that a node bans")
    args = parser.parse_args()

    sessions = start_nodes(args.addresses, args.watch_bans)
    nodes = [
        state(session)[b"node-id"][0][:20] + socket.inet_aton(address) + PORT.to_bytes(2, "big")
        for session, address in zip(sessions, args.addresses, strict=True)
    ]
    print(f"ready: libtorrent {lt.__version__}", file=sys.stderr, flush=True)
    while True:
        for router in select.select(args.router, [], [], 0.5)[0]:
            router.respond(nodes)
        for session in sessions if args.watch_bans else ():
            for alert in session.pop_alerts():
                if "BANNING" in alert.message():
                    print(alert.message(), file=sys.stderr, flush=True)


main()
