"""The target must be reachable from the running versions, and must remove no API in use."""

import time
from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.operations.roll_checks.target import _check_target, parse_api_metrics
from rke2_acceptance.procedures.rolls.version import Rke2Version
from selftests.operations.health.harness import fault, merge, reply

QUICK = settings(max_examples=40, derandomize=True, deadline=None)
REMOVED = (
    'apiserver_requested_deprecated_apis{group="example.k8s.io",removed_release="1.37",'
    'resource="widgets",subresource="",version="v1beta1"} 1\n'
    'apiserver_requested_deprecated_apis{group="",removed_release="",resource="endpoints",'
    'subresource="",version="v1"} 1\n'
)


def kubelet(node, version):
    return merge("Node", {"status": {"nodeInfo": {"kubeletVersion": version}}}, name=node)


def test_versions_are_ordered_by_number_revision_and_candidate():
    texts = "v1.9.0+rke2r1 v1.36.3-rc2+rke2r1 v1.36.3-rc10+rke2r1 v1.36.3+rke2r1"
    texts += " v1.36.3-rc1+rke2r2 v1.36.3+rke2r2 v1.36.3+rke2r10 v1.36.10+rke2r1"
    versions = sorted(map(Rke2Version.parse, reversed(texts.split())))
    assert list(map(str, versions)) == texts.split()


@pytest.mark.parametrize("text", ["", "stable", "v1.36.4", "v1.36.4+k3s1", "v1.36.4+rke2r1\n"])
def test_other_texts_are_not_versions(text):
    with pytest.raises(ValueError, match="expected an RKE2 version"):
        Rke2Version.parse(text)


def test_the_version_is_read_from_an_image_tag():
    image = "registry:5000/rancher/hardened-kubernetes:v1.36.3-rke2r2-build20260723"
    assert Rke2Version.from_image(image) == Rke2Version(1, 36, 3, 2)
    assert Rke2Version.from_image("rancher/hardened-etcd:v3.6.7-k3s1-build20260723") is None


@pytest.mark.parametrize(
    ("running", "target", "problems"),
    [
        ("36.3+rke2r1", "36.3+rke2r2", []),
        ("36.3+rke2r1", "37.0+rke2r1", []),
        ("36.4-rc1+rke2r1", "36.4+rke2r1", []),
        ("36.3+rke2r1 37.1+rke2r1", "37.1+rke2r1", []),
        ("36.3+rke2r1", "36.3+rke2r1", ["already runs"]),
        ("36.3+rke2r2", "36.3+rke2r1", ["downgrade"]),
        ("36.3+rke2r1", "36.3-rc4+rke2r1", ["downgrade"]),
        ("36.3+rke2r1 36.5+rke2r1", "36.4+rke2r1", ["downgrade"]),
        ("36.3+rke2r1", "38.0+rke2r1", ["skips the minor version v1.37"]),
        (
            "35.3+rke2r1 36.3+rke2r1",
            "37.0+rke2r1",
            ["upgrade the cluster to the latest public v1.36"],
        ),
        ("34.3+rke2r1 36.3+rke2r1", "36.4+rke2r1", ["these nodes by hand"]),
    ],
)
def test_which_targets_are_allowed(running, target, problems):
    versions = {text: Rke2Version.parse(f"v1.{text}") for text in running.split()}
    findings = list(_check_target(Rke2Version.parse(f"v1.{target}"), versions, is_opening=True))
    assert len(findings) == len(problems)
    assert all(problem in finding for problem, finding in zip(problems, findings, strict=True))


def test_a_roll_can_be_resumed_after_its_last_node():
    target = Rke2Version.parse("v1.36.4+rke2r1")
    assert not list(_check_target(target, {"a": target}, is_opening=False))


@pytest.mark.thorough
def test_wrong_versions_stop_at_their_own_gates(lab):
    def run(target):
        lab.create_roll(target=target)
        return lab.run_step("before", gates=["before.target", "before.skew", "before.etcd-version"])

    assert set(run("v1.37.0+rke2r1").verdicts.values()) == {"PASS"}
    for target, cause in ("v1.38.0+rke2r1", "skips the minor"), ("v1.36.2+rke2r1", "downgrade"):
        ((gate, message),) = run(target).failures.items()
        assert (gate, cause in message) == ("before.target", True)
    lab.apply(kubelet("rke-platform01", "v1.37.0+rke2r1"))
    assert list(run("v1.37.0+rke2r1").failures) == ["before.skew"]
    lab.apply(kubelet("rke-platform01", "unknown"))
    assert run("v1.37.0+rke2r1").verdicts["before.target"] == "UNKNOWN"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("etcd", "target", "verdict"),
    [("3.5.9", "34", "FAIL"), ("3.5.26", "34", "PASS"), ("3.5.9", "33", "PASS")],
)
def test_etcd_must_be_recent_before_3_6(lab, etcd, target, verdict):
    lab.apply(fault("etcd-version", version=etcd, node="rke-cp02"))
    lab.create_roll(target=f"v1.{target}.9+rke2r1")
    result = lab.run_step("before", gates=["before.etcd-version"])
    assert result.verdicts == {"before.etcd-version": verdict}


@pytest.mark.thorough
def test_a_removed_api_is_reported_with_the_uptime_of_its_server(lab):
    started = f"process_start_time_seconds {time.time() - 3.5 * 86400:.9e}\n"
    lab.apply(reply("rke-cp02", "deprecated_apis", REMOVED + started))
    gates = ["before.removed-apis"]
    assert lab.run_step("before", gates=gates).verdicts == {gates[0]: "PASS"}
    lab.create_roll(target="v1.37.0+rke2r1")
    message = lab.run_step("before", gates=gates).failures[gates[0]]
    assert "widgets.v1beta1.example.k8s.io is in use" in message
    assert "rke-cp02 in its uptime of 3 days" in message
    assert "endpoints" not in message


@pytest.mark.thorough
def test_metrics_that_were_cut_off_are_inconclusive(lab):
    lab.apply(reply("rke-cp02", "deprecated_apis", REMOVED))
    verdicts = lab.run_step("before", gates=["before.removed-apis"]).verdicts
    assert verdicts == {"before.removed-apis": "UNKNOWN"}


@QUICK
@given(st.integers(0, 300), st.binary(max_size=20))
def test_damaged_metrics_raise_only_parse_errors(position, noise):
    text = f"{REMOVED}process_start_time_seconds 1.79e+09\n"
    with suppress(ParseError):
        metrics = parse_api_metrics(text[:position] + noise.decode("latin-1") + text[position:])
        assert all(name.isprintable() for name in metrics.removals)
