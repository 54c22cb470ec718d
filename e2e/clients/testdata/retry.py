"""Adds 1 to each key in the arguments with a new client, and prints the sum or the effect of the error."""

import sys

import mosaik

for key in sys.argv[1:]:
    try:
        print(mosaik.connect().map("counts").add(key))
    except mosaik.Error as e:
        print(e.effect)
