"""The fixtures ``milepost_server`` and ``milepost_each_fault`` for pytest."""

import functools
import shlex

import pytest

from milepost import Server, each_fault


def pytest_addoption(parser):
    parser.addini("milepost_settings", "settings of milepost_server, one NAME=VALUE in each line", type="linelist")


@pytest.fixture(scope="session")
def milepost_server(pytestconfig):
    """A Kafka-compatible server for the whole test session: ``bootstrap_servers`` is its address, ``reset()`` removes all data."""
    with Server(_settings(pytestconfig)) as server:
        yield server


@pytest.fixture
def milepost_each_fault(pytestconfig, request):
    """``milepost.each_fault`` with the settings of ``milepost_server``: ``milepost_each_fault(test)`` returns the report."""
    repeat = shlex.join(["pytest", pytestconfig.cwd_relative_nodeid(request.node.nodeid)])
    return functools.partial(each_fault, settings=_settings(pytestconfig), repeat_with=repeat)


def _settings(pytestconfig):
    return dict(line.split("=", 1) for line in pytestconfig.getini("milepost_settings"))
