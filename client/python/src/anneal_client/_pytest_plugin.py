"""The fixtures `anneal_node` and `anneal_cluster`. pytest loads them through the package's entry point."""

from collections.abc import Iterator

import pytest

from .testing import TemporaryCluster, TemporaryNode, temporary_cluster, temporary_node


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "anneal(redis, settings, command): the options of anneal_node and anneal_cluster"
    )


@pytest.fixture
def anneal_node(request: pytest.FixtureRequest) -> Iterator[TemporaryNode]:
    """An empty Anneal node for one test. The marker `anneal` takes the options of `temporary_node`."""
    marker = request.node.get_closest_marker("anneal")
    with temporary_node(**marker.kwargs if marker else {}) as node:
        yield node


@pytest.fixture
def anneal_cluster(request: pytest.FixtureRequest) -> Iterator[TemporaryCluster]:
    """Three empty nodes for one test. The marker `anneal` takes the options of `temporary_cluster`."""
    marker = request.node.get_closest_marker("anneal")
    with temporary_cluster(**marker.kwargs if marker else {}) as cluster:
        yield cluster
