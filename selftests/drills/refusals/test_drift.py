"""A ConfigMap is edited only under the lock and a healthy Application, and is restored (G.9)."""

import json
from dataclasses import dataclass, field, replace
from unittest.mock import Mock

import pytest
import yaml

from rke2_acceptance.cluster.queries.requests import HostCommand, HttpResponse, KubeChange
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.argocd.argocd import ArgoCd
from rke2_acceptance.drills.locks import DrillRefusedError, StopRequestedError
from rke2_acceptance.drills.recovery import UndoFailedError
from selftests.components.argocd.test_application import CLOCK, application
from selftests.components.argocd.test_drift import BEFORE, OUT_OF_SYNC, UNCHANGED, healed
from selftests.components.joined import not_found_response
from selftests.components.world import AT, Reply, build_result
from selftests.drills.refusals.harness import PASSING_CHECKS, Hosts, raising
from selftests.drills.runbook_drills import build_drift

EDIT = "set it to 'gra\\n'"
REVERT = "set it to 'gra'"


class DeferredError(Exception):
    pass


def build_config_map():
    metadata = {"namespace": "platform", "name": "drift-check", "uid": "u", "resourceVersion": "7"}
    return {"kind": "ConfigMap", "metadata": metadata, "data": {"region": "gra"}}


def format_manifests(*items):
    return "".join(f"---\n{yaml.safe_dump(item)}\n" for item in items)


@dataclass
class ArgoCdHosts(Hosts):
    """A cluster with one ConfigMap. The last of the Application's states repeats."""

    config_map: dict | None = field(default_factory=build_config_map)
    applications: list = field(default_factory=lambda: [BEFORE])

    @property
    def argocd_commands(self):
        """Return the arguments of each `argocd app` command that was sent."""
        commands = (getattr(request, "command", "") for request in self.sent)
        arguments = (command.partition(" argocd app ")[2] for command in commands)
        return [text.partition(" --port-forward")[0] for text in arguments if text]

    @property
    def refreshed(self):
        """Return the name of each Application that was refreshed."""
        return [text.split()[1] for text in self.argocd_commands if "--refresh" in text]

    def read_application(self):
        return self.applications.pop(0) if len(self.applications) > 1 else self.applications[0]

    def heal(self, healed_application):
        self.config_map = build_config_map()
        self.applications = [healed_application]

    def _answer_other(self, request):
        if isinstance(request, HostCommand):
            assert " argocd app " in request.command
            return build_result(request, Reply(format_manifests(build_config_map())))
        assert request.path.endswith("/platform/configmaps/drift-check")
        if isinstance(request, KubeChange):
            self.config_map["data"] |= json.loads(request.body)["data"]
            self.add_event(f"set it to {self.config_map['data']['region']!r}")
        status, body = (
            (200, self.config_map) if self.config_map else not_found_response("drift-check")
        )
        return HttpResponse(request, status, json.dumps(body).encode(), AT, 0.01)


@pytest.fixture
def hosts(monkeypatch):
    hosts = ArgoCdHosts()
    monkeypatch.setattr(ArgoCd, "clock", Mock(spec=["refresh"], refresh=lambda _name: CLOCK))
    monkeypatch.setattr(ArgoCd, "application", Mock(["refresh"], refresh=hosts.read_application))
    return hosts


def run_drift_drill(hosts):
    build_drift(hosts.build_context(), lambda _name, _value: None).run(raising(DeferredError))


def test_an_edit_that_argo_cd_heals_is_not_reverted(hosts):
    hosts.effects[EDIT] = lambda: hosts.heal(healed())
    run_drift_drill(hosts)
    assert hosts.changes == [EDIT]
    assert hosts.argocd_commands == [
        "manifests root --revision=b610209",
        "get root --refresh",
    ]
    assert hosts.events[-1] == "log recovery: done"


def test_a_heal_without_any_sign_of_the_drift_is_inconclusive(hosts):
    hosts.effects[EDIT] = lambda: hosts.heal(healed(syncResult=UNCHANGED))
    with pytest.raises(InconclusiveError, match="OutOfSync was never seen"):
        run_drift_drill(hosts)


@pytest.mark.parametrize(
    ("state", "error", "message"),
    [
        ({"flags": {"lock"}}, DrillRefusedError, "holds the drill lock"),
        ({"flags": {"STOP"}}, StopRequestedError, "a colleague stopped the drills"),
        ({"signal": "SIGINT"}, StopRequestedError, "interrupted by SIGINT"),
        ({"applications": [None]}, InconclusiveError, "the root Application does not exist"),
        ({"applications": [application()]}, DeferredError, None),
        ({"applications": [BEFORE, OUT_OF_SYNC]}, CheckFailedError, "OutOfSync"),
        ({"config_map": None}, InconclusiveError, "does not exist: wait"),
        ({"config_map": build_config_map() | {"immutable": True}}, InconclusiveError, "immutable"),
        ({"config_map": build_config_map() | {"data": {}}}, InconclusiveError, "has no data"),
    ],
)
def test_nothing_is_edited_unless_every_precondition_holds(hosts, state, error, message):
    vars(hosts).update(state)
    with pytest.raises(error, match=message):
        run_drift_drill(hosts)
    assert hosts.changes == []
    assert hosts.refreshed == []


def test_an_edit_that_is_not_healed_is_reverted_despite_a_stop_file(hosts):
    hosts.effects[EDIT] = lambda: hosts.flags.add("STOP")
    with pytest.raises(CheckFailedError, match="still differs"):
        run_drift_drill(hosts)
    assert hosts.changes == [EDIT, REVERT]
    assert hosts.events[-1] == "log recovery: done"


@pytest.mark.parametrize("data", [None, {"data": {"region": "changed by someone else"}}])
def test_a_config_map_that_is_not_restored_sets_the_latch(hosts, data):
    hosts.effects[REVERT] = lambda: setattr(hosts, "config_map", data and hosts.config_map | data)
    with pytest.raises(UndoFailedError, match="is not restored"):
        run_drift_drill(hosts)
    assert hosts.changes == [EDIT, REVERT, "latch"]


def test_nothing_is_edited_while_a_restore_is_open(hosts):
    checks = replace(PASSING_CHECKS, check_no_restore_guard=lambda *_: ("it has a guard",))
    with pytest.raises(DrillRefusedError, match="it has a guard"):
        build_drift(hosts.build_context(checks=checks), Mock()).run(raising(DeferredError))
    assert hosts.changes == []
