"""Without SSH, H1, H3 and H4 judge RKE2's Events and the kubeconfig's own certificate."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.inventory.access import ApiLogin
from rke2_acceptance.cluster.queries.kube.events import Event
from rke2_acceptance.operations.health.certificate_events import find_warnings
from selftests.operations.health.cluster_changes import WORKER, put
from selftests.operations.health.harness import fault

LOGIN = ApiLogin("https://api.example", "kubectl --context=prod")
NOON = datetime(2027, 1, 15, 12, tzinfo=UTC)
NODE = SimpleNamespace(name=WORKER, metadata=SimpleNamespace(exists_since=NOON - timedelta(days=1)))
LEAF = "CertificateExpirationWarning"
CA = "CACertificateExpirationWarning"
OK = "CertificateExpirationOK"
PREFIX = (
    "Node certificates require attention - "
    "restart rke2 on this node to trigger automatic rotation: "
)
ADMIN = "admin/client-admin.crt: certificate CN=system:admin,O=system:masters"
CLIENT_CA = "kubelet/client-kubelet.crt: certificate CN=rke2-client-ca@1700000000"
EXPIRING = f"{PREFIX}{ADMIN} will expire within 120 days at 2027-02-01T10:00:00Z"


def build_event(reason, message="", *, minutes_ago=5, node=WORKER):
    fields = {
        "reason": reason,
        "message": message,
        "involvedObject": {"name": node},
        "lastTimestamp": f"{NOON - timedelta(minutes=minutes_ago):%FT%TZ}",
    }
    return msgspec.convert(fields, Event)


def post_warning(reason, *entries):
    """Return the change with which a node reports `(certificate, verb, days from now)`."""
    now = datetime.now(UTC)
    texts = [f"{name} {verb} {now + timedelta(days=days):%FT%TZ}" for name, verb, days in entries]
    return put(
        "Event",
        f"default/{WORKER}.1",
        type="Warning",
        reason=reason,
        message=PREFIX + ", ".join(texts),
        lastTimestamp="now-5m",
        involvedObject={"kind": "Node", "name": WORKER},
    )


@pytest.mark.parametrize(
    ("others", "is_current"),
    [
        ([], True),
        ([build_event(OK, minutes_ago=1)], False),
        ([build_event(OK, minutes_ago=5)], True),
        ([build_event(OK, minutes_ago=9)], True),
        ([build_event(OK, minutes_ago=1, node="other")], True),
        ([build_event("Starting", minutes_ago=1)], True),
    ],
)
def test_only_a_later_ok_of_the_same_node_supersedes_a_warning(others, is_current):
    events = [*others, build_event(LEAF, EXPIRING)]
    assert bool(find_warnings(events, [NODE], "H1")) is is_current


def test_the_warning_of_a_deleted_or_replaced_node_is_ignored():
    events = [
        build_event(LEAF, EXPIRING, node="gone"),
        build_event(LEAF, EXPIRING, minutes_ago=9999),
    ]
    assert find_warnings(events, [NODE], "H1") == {}


def test_only_the_latest_warning_counts():
    events = [
        build_event(LEAF, EXPIRING),
        build_event(LEAF, EXPIRING.replace("02-01", "01-16"), minutes_ago=35),
    ]
    (certificate,) = find_warnings(events, [NODE], "H1")[WORKER]
    assert (certificate.file, f"{certificate.date:%F}") == ("admin/client-admin.crt", "2027-02-01")


def test_a_ca_in_a_nodes_chain_belongs_to_the_check_of_cas():
    events = [build_event(LEAF, f"{EXPIRING}, {CLIENT_CA} expired at 2027-01-01T00:00:00+02:00")]
    files = [
        [item.file for item in find_warnings(events, [NODE], check)[WORKER]]
        for check in ("H1", "H3")
    ]
    assert files == [["admin/client-admin.crt"], ["kubelet/client-kubelet.crt"]]


@given(st.text() | st.just(EXPIRING.replace("02-01", "02-31")))
def test_a_warning_without_a_valid_date_is_not_lost(message):
    assert find_warnings([build_event(LEAF, message)], [NODE], "H1") == {WORKER: []}


SOON = "will expire within 120 days at"


@pytest.mark.parametrize(
    ("check", "warning", "levels"),
    [
        ("H1", post_warning(LEAF, (ADMIN, SOON, 100), (ADMIN, SOON, 2)), {"H1.expiry": "FAIL"}),
        ("H1", post_warning(LEAF, (ADMIN, SOON, 100)), {"H1.expiry": "WARN"}),
        ("H1", post_warning(LEAF, (ADMIN, "expired at", -1)), {"H1.expiry": "FAIL"}),
        ("H1", post_warning(LEAF, (ADMIN, "is not valid before", 1)), {"H1.not-yet-valid": "FAIL"}),
        ("H1", post_warning(LEAF), {"H1.unknown": "UNKNOWN"}),
        ("H3", post_warning(CA, (ADMIN, SOON, 200)), {"H3.expiry": "FAIL"}),
    ],
)
def test_the_reported_date_is_judged_by_the_limits_of_its_check(lab, check, warning, levels):
    result = lab.run(check, warning, api_login=LOGIN)
    assert result.levels == {f"{code} {WORKER}": level for code, level in levels.items()}


def test_events_that_may_not_be_listed_are_not_checked(lab):
    result = lab.run("H1", fault("api-forbids", request="/events"), api_login=LOGIN)
    assert result.findings == []
    assert result.facts["left_out"]["RKE2's warnings"].endswith("may not list events")


def test_the_kubeconfigs_own_certificate_only_warns(lab):
    login = replace(LOGIN, certificate_expiry=datetime.now(UTC) + timedelta(days=2))
    assert lab.run("H4", api_login=login).levels == {"H4.expiry kubeconfig": "WARN"}
