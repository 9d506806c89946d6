"""The options of a restore's steps, and the inventories that the steps write."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from rke2_acceptance.operations.restore.attempt import Workspace
from rke2_acceptance.session.restore.request import parse_request
from rke2_acceptance.session.restore.target import write_inventory
from selftests.operations.health.harness import load_example


def parse(step, cluster=None, authorize="Lead", lab_token=None, **options):
    config = SimpleNamespace(
        option=SimpleNamespace(
            authorize=authorize, window=None, plan=False, lab_token_file=lab_token
        ),
        getoption=lambda name: options.get(name.removeprefix("--rke2-").replace("-", "_")),
    )
    return parse_request(config, step, cluster or load_example("load-balancer"))


def test_a_risk_is_accepted_for_one_node_or_for_all():
    request = parse("next", accept=["unsaved  server-2: its disk is dead", "killall: no choice"])
    assert request.accepted == {"unsaved server-2": "its disk is dead", "killall": "no choice"}


def test_the_lab_supplies_the_token_unless_another_is_named():
    lab_token = Path("/lab/saved-token")
    assert parse("before", lab_token=lab_token).token_file == lab_token
    assert parse("before", lab_token=lab_token, token_file="/mine").token_file == Path("/mine")


def test_the_options_of_abandon_and_of_an_air_gap():
    assert not parse("abandon", accept=["unrecovered: it was down"], no_wait=True).may_wait
    assert parse("before", rollback=True, artifacts="/old").artifacts == Path("/old")


@pytest.mark.parametrize(
    ("step", "options", "text"),
    [
        ("next", {"accept": ["unsaved nobody: why"]}, "has no node"),
        ("next", {"accept": ["quorum server-2: why"]}, "name no node"),
        ("next", {"accept": ["unrecovered: why"]}, "cannot accept"),
        ("next", {"accept": ["quorum: REASON"]}, "your own reason"),
        ("next", {"off": ["server-2: why"], "authorize": None}, "needs the name"),
        ("next", {"artifacts": "old"}, "belongs to restore before"),
        ("before", {"snapshot": ""}, "is empty"),
        ("before", {"keep_data": True, "snapshot": "nightly"}, "cannot be combined"),
        ("before", {"keep_data": True, "rollback": True}, "cannot be combined"),
        ("before", {"keep_data": True, "server": "agent-1"}, "does not run etcd"),
        ("before", {"artifacts": "old"}, "needs --rollback"),
        ("before", {"installer": "install.sh"}, "need --rollback"),
        ("before", {"rollback": True, "to": "latest"}, "expected a version"),
        ("before", {"back": ["server-2"], "destroyed": ["server-2: burnt"]}, "cannot be both"),
    ],
)
def test_a_wrong_option_is_refused(step, options, text):
    with pytest.raises(pytest.UsageError, match=text):
        parse(step, **options)


def test_the_server_is_that_of_the_login_unless_another_is_named():
    discovered = replace(load_example("load-balancer"), discovered=True, entry_node="server-2")
    assert parse("before", discovered).server == "server-2"
    assert parse("before", discovered, server="server-3").server == "server-3"
    assert parse("before", discovered, server=["server-1", "server-3"]).server == "server-3"
    assert not parse("before", discovered, server="agent-1").server
    assert not parse("before", discovered, destroyed=["server-2: burnt"]).server
    assert not parse("before").server
    assert not parse("before", discovered, keep_data=True).server


def test_an_inventory_that_may_be_in_use_is_not_overwritten(tmp_path):
    workspace = Workspace(tmp_path / "restore")
    names = [write_inventory(text, workspace).name for text in ("first", "second", "first")]
    assert names == ["inventory.yaml", "inventory-2.yaml", "inventory.yaml"]
