"""Uses the pytest fixture, for test-node.long.test.ts."""

import json
import os

import pytest

from anneal_client.testing import temporary_node

COMMAND = json.loads(os.environ["COMMAND"])
SETTINGS = {"hints.enabled": False, "http.allowedHosts": ["a.example", "b.example"]}


@pytest.mark.anneal(redis=True, command=COMMAND, settings=SETTINGS)
def test_the_node_serves(anneal_node):
    anneal_node.client.put("carts", "ada", "milk")
    assert anneal_node.client.get("carts", "ada").one().text() == "milk"
    assert anneal_node.redis_url.startswith("redis://127.0.0.1:")


def test_a_failed_start_says_why():
    with pytest.raises(RuntimeError, match="colour"), temporary_node(command=COMMAND, settings={"colour": 1}):
        pass
