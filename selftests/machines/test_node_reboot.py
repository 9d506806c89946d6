"""Tests that the stand-in for the kubelet counts a restart of each container after a reboot."""

from types import SimpleNamespace

import pytest

from machines.guest.node import Node
from selftests.machines.fake_api import FakeApi


class RegisteredApi(FakeApi):
    """An API in which the node was registered during the boot `first`."""

    def request(self, *arguments, **options):
        node = {"status": {"nodeInfo": {"bootID": "first"}}}
        return super().request(*arguments, **options) or node


@pytest.mark.parametrize(("boot_id", "counts"), [("first", []), ("second", [3])])
def test_only_a_new_boot_adds_a_restart(boot_id, counts, monkeypatch):
    monkeypatch.setattr(Node, "_build_status", lambda _: {"nodeInfo": {"bootID": boot_id}})
    pod = {
        "metadata": {"namespace": "shop", "name": "web"},
        "status": {"containerStatuses": [{"restartCount": 2}]},
    }
    api = RegisteredApi({"/api/v1/pods": {"items": [pod]}})
    Node(api, SimpleNamespace(node_name="a", node_ip="192.0.2.1", arguments=())).register({}, {})
    assert counts == [
        body["status"]["containerStatuses"][0]["restartCount"]
        for _, path, body in api.changes
        if path == "/api/v1/namespaces/shop/pods/web/status"
    ]
