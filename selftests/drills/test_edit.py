"""The drift drill's edit is sent once, and reverted only if it is still in place."""

import json
from dataclasses import dataclass, field
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import asdict

from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    HostCommand,
    HttpResponse,
    KubeChange,
    KubeGet,
    NoResponse,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.drift_edit import ConfigMapEdit
from selftests.components.argocd.test_drift import config_map
from selftests.components.drill_world import build_drill_context
from selftests.components.world import AT

ITEM = config_map({"tier": "x", "region": "gra"}, uid="uid-1")
EDIT = ConfigMapEdit.from_config_map(ITEM)


@dataclass
class Cluster:
    """A fake cluster with one ConfigMap. A change gets `patch_status`, or no response if None."""

    data: dict[str, str] = field(default_factory=lambda: dict(ITEM.data))
    uid: str = "uid-1"
    exists: bool = True
    patch_status: int | None = 200
    log_breaks: bool = False
    sent: list[dict[str, Any]] = field(default_factory=list)
    log: list[str] = field(default_factory=list)
    fields: list[dict[str, Any]] = field(default_factory=list)

    def send(self, requests):
        return {request: self._answer(request) for request in requests}

    refresh = send

    def _answer(self, request):
        if isinstance(request, HostCommand):
            return CommandResult(request, 0, b"", b"", AT, 0.01)
        if isinstance(request, KubeChange):
            self.sent.append(json.loads(request.body or ""))
            if self.patch_status is None:
                return NoResponse(request, "the link was lost", AT, 1.0)
            return HttpResponse(request, self.patch_status, b'{"message":"modified"}', AT, 0.01)
        assert isinstance(request, KubeGet)
        if not self.exists:
            status = {"reason": "NotFound", "details": {"name": "drift-check"}}
            return HttpResponse(request, 404, json.dumps(status).encode(), AT, 0.01)
        metadata = {
            "name": "drift-check",
            "namespace": "platform",
            "uid": self.uid,
            "resourceVersion": "9",
        }
        item = {"kind": "ConfigMap", "metadata": metadata, "data": self.data}
        return HttpResponse(request, 200, json.dumps(item).encode(), AT, 0.01)

    def step(self, title, /, **fields):
        self.log.append(f"{title}: {fields.get('state')}")
        self.fields.append(fields)
        return not self.log_breaks

    @property
    def context(self):
        return build_drill_context(self, "G.9", self.step)


def test_the_edit_requires_the_observed_version_and_logs_no_value():
    cluster = Cluster()
    EDIT.apply(cluster.context, ITEM)
    assert cluster.sent == [{"metadata": {"resourceVersion": "7"}, "data": {"region": "gra\n"}}]
    assert cluster.log == ["edit what Git manages: sending", "edit what Git manages: done"]
    assert "gra" not in json.dumps(cluster.fields)


@pytest.mark.parametrize(
    ("patch_status", "state"), [(409, "failed"), (403, "failed"), (None, "unknown")]
)
def test_a_failed_edit_is_logged_and_not_retried(patch_status, state):
    cluster = Cluster(patch_status=patch_status)
    with pytest.raises(InconclusiveError):
        EDIT.apply(cluster.context, ITEM)
    assert len(cluster.sent) == 1
    assert cluster.log[-1] == f"edit what Git manages: {state}"


def test_an_unwritable_log_prevents_the_edit_but_not_the_revert():
    cluster = Cluster(log_breaks=True)
    with pytest.raises(InconclusiveError, match="the apply log cannot be written"):
        EDIT.apply(cluster.context, ITEM)
    assert cluster.sent == []
    cluster.data["region"] = "gra\n"
    EDIT.revert(cluster.context)
    assert len(cluster.sent) == 1


@pytest.mark.parametrize(
    ("changes", "message", "sent"),
    [
        ({"data": {"region": "gra\n", "tier": "y"}}, "was restored", True),
        ({"data": {"region": "gra"}}, "is in its original state", False),
        ({"data": {"region": "sbg"}}, "was changed by someone else", False),
        ({"data": {"region": "gra\n\n"}}, "was changed by someone else", False),
        ({"data": {}}, "was changed by someone else", False),
        ({"exists": False}, "is gone", False),
        ({"data": {"region": "gra\n"}, "uid": "uid-2"}, "is a different object now", False),
    ],
)
def test_only_the_edit_itself_is_reverted(changes, message, sent):
    cluster = Cluster(**changes)
    assert EDIT.revert(cluster.context).endswith(message)
    wanted = [{"metadata": {"resourceVersion": "9"}, "data": {"region": "gra"}}]
    assert cluster.sent == (wanted if sent else [])


def test_a_failed_revert_is_inconclusive():
    with pytest.raises(InconclusiveError, match="409"):
        EDIT.revert(Cluster(data={"region": "gra\n"}, patch_status=409).context)


@pytest.mark.thorough
@given(st.text(max_size=30), st.text(min_size=1, max_size=10))
def test_the_edit_can_be_reconstructed_from_the_log(value, entry):
    edit = ConfigMapEdit.from_config_map(config_map({entry: value}))
    assert ConfigMapEdit.from_log_fields({"edit": asdict(edit)}) == edit
    for name in asdict(edit):
        assert ConfigMapEdit.from_log_fields({"edit": {**asdict(edit), name: None}}) is None
    cluster = Cluster(data={entry: value + "\n"}, uid="u")
    edit.revert(cluster.context)
    assert cluster.sent[0]["data"] == {entry: value}


@pytest.mark.parametrize("fields", [{}, {"edit": None}, {"edit": "x"}, {"edit": {}}])
def test_a_line_without_an_edit_gives_none(fields):
    assert ConfigMapEdit.from_log_fields(fields) is None
