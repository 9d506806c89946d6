"""A pytest plugin that counts the rounds of requests that each gate sends after its batch."""

import json
from collections import Counter

import pytest

from rke2_acceptance.cluster.transport.remote_client import RemoteClient

ROUNDS = Counter()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    send = RemoteClient._send_in_parallel

    def count_round(self, *args, **kwargs):
        ROUNDS[item.obj.rke2_gate] += 1
        return send(self, *args, **kwargs)

    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setattr(RemoteClient, "_send_in_parallel", count_round)
        return (yield)


def pytest_unconfigure(config):
    (config.rootpath / "rounds.json").write_text(json.dumps(ROUNDS))
