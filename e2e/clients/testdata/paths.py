"""Writes the keys in the arguments, then writes to two maps with slashes in their names and prints both outcomes."""

import sys

import mosaik

net = mosaik.connect()
for key in sys.argv[1:]:
    net.map("users").put(key, "value")
    assert net.map("users").get(key, strong=True) == "value"
for name in ("shop/users", "shop/../roles"):
    try:
        net.map(name).put("ann", "admin")
        print("stored")
    except mosaik.Error as e:
        print(e.code)
