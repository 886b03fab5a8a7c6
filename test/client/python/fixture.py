"""Uses the pytest fixture, for test-node.long.test.ts."""

import json
import os

import pytest

from anneal_client import CrdtBucket, ops
from anneal_client.testing import temporary_cluster, temporary_node

COMMAND = json.loads(os.environ["COMMAND"])
SETTINGS = {"hints.enabled": False, "http.allowedHosts": ["a.example", "b.example"]}


@pytest.mark.anneal(redis=True, command=COMMAND, settings=SETTINGS)
def test_the_node_serves(anneal_node):
    anneal_node.client.put("carts", "ada", "milk")
    assert anneal_node.client.get("carts", "ada").one().text() == "milk"
    assert anneal_node.redis_url.startswith("redis://127.0.0.1:")


@pytest.mark.anneal(command=COMMAND, settings={"cluster.partitions": 16})
def test_the_cluster_splits(anneal_cluster):
    carts = CrdtBucket(anneal_cluster.client_of("n3"), "carts", r="available", w="available")
    carts.ready()
    anneal_cluster.cut("n3")
    assert carts.patch("ada", [ops.add("items", "milk")]).minority
    assert not anneal_cluster.client_of("n1", "n2").get("carts", "ada")
    anneal_cluster.kill("n2")
    with pytest.raises(RuntimeError, match="cut off"):
        anneal_cluster.revive("n2")
    anneal_cluster.heal()
    anneal_cluster.revive("n2")
    anneal_cluster.slow("n1", 0.01)
    assert anneal_cluster.client.get("carts", "ada", r="all").one().json() == {"items": ["milk"]}


def test_a_failed_start_says_why():
    with pytest.raises(RuntimeError, match="colour"), temporary_node(command=COMMAND, settings={"colour": 1}):
        pass
    with (
        pytest.raises(RuntimeError, match="colour"),
        temporary_cluster(command=COMMAND, settings={"colour": 1}),
    ):
        pass
