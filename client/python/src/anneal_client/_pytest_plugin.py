"""The fixture `anneal_node`. pytest loads this module through the entry point of the package."""

from collections.abc import Iterator

import pytest

from .testing import TemporaryNode, temporary_node


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "anneal(redis, settings, command): the options of anneal_node")


@pytest.fixture
def anneal_node(request: pytest.FixtureRequest) -> Iterator[TemporaryNode]:
    """An empty Anneal node for one test. The marker `anneal` takes the options of `temporary_node`."""
    marker = request.node.get_closest_marker("anneal")
    with temporary_node(**marker.kwargs if marker else {}) as node:
        yield node
