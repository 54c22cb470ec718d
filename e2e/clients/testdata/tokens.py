"""Connects with the token sources on each line of input, and prints the response or the error; see tokens_test.go."""

import json
import os
import sys
from typing import Any
from unittest import mock

import mosaik


def read(sources: dict[str, Any]) -> object:
    token = sources["token"] if sources["result"] is None else lambda: sources["result"]
    url = os.environ["MOSAIK_WEB_URL"] + sources["query"]
    with mock.patch.dict(os.environ, sources["env"] or {}, clear=True):
        try:
            return mosaik.connect(url, token, token_file=sources["file"]).map("m").get("k")
        except ValueError as e:
            return e


for line in sys.stdin:
    print(read(json.loads(line)))
