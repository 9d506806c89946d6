"""No node is restarted if it would not start again, or if the target does not suit the cluster."""

import base64
import hashlib
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.context import collect_findings
from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.start_rules import node_password, settings_on_disk
from rke2_acceptance.operations.disruption import settings
from rke2_acceptance.operations.disruption.startup import _check_passwords
from rke2_acceptance.operations.roll_checks import preflight, rancher, skips, target
from rke2_acceptance.operations.roll_checks.disruption import (
    check_prerequisites,
    describe_disruption,
    list_nodes_to_restart,
)
from rke2_acceptance.operations.roll_checks.startup import target_settings
from rke2_acceptance.procedures.rolls.releases import EtcdVersion
from selftests.operations.rolls.refusals.answers import (
    assert_check,
    assert_failure,
    build_not_found,
    build_query,
    build_response,
)
from selftests.operations.rolls.test_gate_refusals import (
    NO_ANSWER,
    PROBLEM,
    build_context,
    build_registered,
    run_check,
)
from selftests.operations.rolls.test_skips import CLUSTER, SERVERS, skip
from selftests.procedures.rolls.test_rule_refusals import A1, OLD, S1, S2, reserved

SERVER = CLUSTER.node(S1)
AGENT = CLUSTER.node(A1)
NO_SECRET = build_not_found(f"{A1}.node-password.rke2")


def build_secret(stored):
    data = {"hash": base64.b64encode(stored.encode()).decode()}
    return build_response({"kind": "Secret", "metadata": {"name": "password"}, "data": data})


def hash_password(password):
    key = hashlib.scrypt(password, salt=b"\xab", n=2, r=8, p=1)
    return f"$1:ab:1:8:1:{base64.b64encode(key).decode().rstrip('=')}"


def check_password(content, secret, *, resume=False, node=AGENT):
    path = node_password.PASSWORD_PATH
    file = PrivateFile(path, content or b"", exists=content is not None)
    check = collect_findings(
        node_password.check_node_password(build_context(), node, is_resumed=resume)
    )
    return run_check(check, ({path: file}, secret))


@pytest.mark.parametrize(
    ("content", "secret", "expected"),
    [
        (b"right\n", build_secret(hash_password(b"right")), ""),
        (b"wrong\n", build_secret(hash_password(b"right")), "not the one that it has registered"),
        (None, build_secret(hash_password(b"right")), "is missing"),
        (None, NO_SECRET, ""),
        (b"\n", NO_SECRET, "is empty"),
    ],
)
def test_the_servers_must_accept_the_node_s_password(content, secret, expected):
    assert_failure(check_password(content, secret), expected)


@pytest.mark.parametrize("stored", [hash_password(b"right"), "$2:other"])
def test_a_server_starts_with_any_password_so_it_only_warns(stored):
    (warning,) = check_password(b"wrong", build_secret(stored), node=SERVER)
    assert warning.level is Level.WARN


def test_a_password_that_cannot_be_verified_allows_only_a_repair():
    with pytest.raises(InconclusiveError, match="unknown format"):
        check_password(b"right", build_secret("$2:other"))
    (warning,) = check_password(b"right", build_secret("$2:other"), resume=True)
    assert warning.level is Level.WARN


@pytest.mark.parametrize(
    ("kind", "is_open", "expected"),
    [("encryption-key", True, ""), ("encryption-key", False, "wrong"), ("restart", True, "wrong")],
)
def test_passwords_are_left_unchecked_only_during_a_key_rotation(kind, is_open, expected):
    context = build_context(kind=kind, target=None)
    if not is_open:
        context.state.events.clear()
    assert_check(_check_passwords(context, describe_disruption(context)), [{S1: PROBLEM}], expected)


@pytest.mark.parametrize(
    ("result", "entry", "levels"),
    [
        (NO_ANSWER, f"next.test={S1}", []),
        (NO_ANSWER, f"next.test={S2}", [Level.UNKNOWN]),
        (NO_ANSWER, "next.test", [Level.UNKNOWN]),
        (PROBLEM, f"next.test={S1}", [Level.FAIL]),
    ],
)
def test_a_node_that_cannot_be_checked_is_accepted_only_by_its_name(result, entry, levels):
    context = replace(build_context(accepted={entry: "it is known"}), acceptable=True)
    findings = run_check(
        describe_disruption(context).check_each_node(lambda _: iter(())), {S1: result}
    )
    assert [finding.level for finding in findings] == levels


@pytest.mark.parametrize(
    ("registered", "message"),
    [
        (NO_ANSWER, "no answer"),
        ({}, "no Node with the annotation"),
        ({S1: SimpleNamespace(has_settings=False)}, "no Node with the annotation"),
    ],
)
def test_running_settings_that_cannot_be_read_are_inconclusive(registered, message):
    with pytest.raises(InconclusiveError, match=message):
        settings.get_running_settings(registered, SERVER)


def build_startup(values):
    return SimpleNamespace(
        values=values, locate=lambda _: "config.yaml", advise=lambda *_: "edit it"
    )


STARTUP_CHECKS = (
    "check_values",
    "check_ignored_keys",
    "check_shared_settings",
    "check_same_datastore",
    "_check_certificate_names",
    "check_server_url",
    "check_identity",
)


def check_settings(monkeypatch, *, broken=None, is_registered=True, resume=False):
    """Check a server's configuration, of which only the named part has a problem."""
    for name in STARTUP_CHECKS:
        result = PROBLEM if name == broken else ()
        module = settings if hasattr(settings, name) else settings_on_disk
        monkeypatch.setattr(module, name, MagicMock(return_value=result))
    startup = SimpleNamespace(subquery=build_query(build_startup({})))
    monkeypatch.setattr(settings.Startup, "settings", startup)
    node = SimpleNamespace(has_settings=is_registered, read_settings=dict)
    context = build_context(resume=resume)
    steps = settings._check_node(context, describe_disruption(context), {S1: node}, None, SERVER)
    return run_query(MagicMock(), collect_findings(steps))


@pytest.mark.parametrize("broken", [None, *STARTUP_CHECKS])
def test_a_problem_in_any_part_of_the_configuration_stops_the_restart(monkeypatch, broken):
    assert check_settings(monkeypatch, broken=broken) == (PROBLEM if broken else ())


def test_a_configuration_that_cannot_be_compared_allows_only_a_repair(monkeypatch):
    with pytest.raises(InconclusiveError):
        check_settings(monkeypatch, is_registered=False)
    (warning,) = check_settings(monkeypatch, is_registered=False, resume=True)
    assert warning.level is Level.WARN


@pytest.mark.parametrize(
    ("name", "expected"), [(CLUSTER.network.endpoint.host, ""), ("other", "its `tls-san` lacks")]
)
def test_the_next_certificate_must_have_the_endpoint_s_name(name, expected):
    startup = build_startup({"tls-san": (name,)})
    assert_failure(
        settings_on_disk._check_certificate_names(build_context(), SERVER, startup), expected
    )


def check_target_settings(monkeypatch, values, *, kubelet=None, config=b"{}", name=S1):
    """Check a node for the target. With `kubelet`, it has that version and cgroup v1."""
    monkeypatch.setattr(target_settings, "require_executed", lambda _: SimpleNamespace(text=""))
    steps = target_settings._check_node(build_context(name), CLUSTER.node(name))
    registered = MagicMock(spec=RegisteredNode, kubelet=kubelet) if kubelet else NO_ANSWER
    return run_check(
        collect_findings(steps),
        (build_startup(values), kubelet is not None, None),
        ({}, [PrivateFile("kubelet.conf", config)], registered),
    )


@pytest.mark.parametrize(
    ("name", "values", "expected"),
    [
        (S1, {"profile": ("cis",)}, ""),
        (S1, {"profile": ("cis-1.23",)}, "is just cis-1.23"),
        (S1, {"kube-apiserver-arg": ("cloud-provider=external",)}, "has cloud-provider"),
        (A1, {"kube-apiserver-arg": ("cloud-provider=external",)}, ""),
        (A1, {"kubelet-arg": ("pod-infra-container-image=pause",)}, "has pod-infra-container"),
    ],
)
def test_a_setting_that_the_target_has_removed_is_refused(monkeypatch, name, values, expected):
    assert_failure(check_target_settings(monkeypatch, values, name=name), expected)


@pytest.mark.parametrize(
    ("kubelet", "flags", "config", "expected"),
    [
        ("v1.34.1+rke2r1", (), b"{}", "it uses cgroup v1"),
        ("", (), b"{}", "it uses cgroup v1"),
        ("v1.34.1+rke2r1", ("fail-cgroupv1=true",), b"failCgroupV1: false", "it uses cgroup v1"),
        ("v1.34.1+rke2r1", ("fail-cgroupv1=false",), b"{}", ""),
        ("v1.34.1+rke2r1", (), b"failCgroupV1: false", ""),
        (OLD, (), b"{}", ""),
    ],
)
def test_cgroup_v1_is_refused_unless_the_kubelet_is_told_to_accept_it(
    monkeypatch, *, kubelet, flags, config, expected
):
    values = {"kubelet-arg": flags}
    findings = check_target_settings(monkeypatch, values, kubelet=kubelet, config=config)
    assert_failure(findings, expected)


@pytest.mark.parametrize(
    ("kubelet", "expected"),
    [("v1.36.9+rke2r1", ""), ("v1.37.0+rke2r1", "unsupported version skew")],
)
def test_no_agent_may_have_a_newer_minor_version_than_the_servers(kubelet, expected):
    registered = build_registered()
    registered.nodes[-1].kubelet = kubelet
    assert_check(target.check_skew(build_context(None)), [registered], expected)


@pytest.mark.parametrize(
    ("version", "expected"), [(OLD, ""), ("v1.99.0+rke2r1", "the suite knows RKE2 only up to")]
)
def test_a_minor_version_that_the_suite_does_not_know_is_refused(version, expected):
    assert_failure(target.check_release_known(build_context(None, target=version)), expected)


def check_etcd(monkeypatch, names, version):
    versions = dict.fromkeys(names, EtcdVersion.parse(version))
    monkeypatch.setattr(target, "read_etcd_versions", build_query((versions, [])))
    return run_check(target.check_etcd_version(build_context(None)), None, NO_ANSWER)


@pytest.mark.parametrize(("version", "expected"), [("3.5.26", ""), ("3.5.21", "etcd is 3.5.21")])
def test_etcd_must_be_recent_enough_for_the_target_s_etcd(monkeypatch, version, expected):
    assert_failure(check_etcd(monkeypatch, SERVERS, version), expected)


def test_a_member_without_a_version_is_inconclusive(monkeypatch):
    with pytest.raises(InconclusiveError, match="does not report its version"):
        check_etcd(monkeypatch, [S1, S2], "3.5.26")


@pytest.mark.parametrize(
    ("parts", "owns_plan", "check_only", "expected"),
    [
        (set(), False, False, ""),
        ({Part.RANCHER}, False, False, ""),
        ({Part.RANCHER}, True, False, "Rancher owns this cluster's Plans"),
        ({Part.RANCHER_PROVISIONED}, False, False, "Rancher provisioned this cluster"),
        ({Part.RANCHER_PROVISIONED}, False, True, ""),
    ],
)
def test_an_upgrade_that_belongs_to_rancher_is_refused(
    monkeypatch, *, parts, owns_plan, check_only, expected
):
    monkeypatch.setattr(rancher, "detect_rancher", lambda *_: parts)
    context = replace(build_context(None), options={"check_only": check_only})
    plans = [SimpleNamespace(is_owned_by_rancher=owns_plan)]
    deployments = build_response({"kind": "DeploymentList", "items": []})
    answer = plans, build_registered(), deployments
    assert_check(rancher.check_upgrade_ownership(context), [answer], expected)


def test_a_node_that_is_resumed_is_checked_although_it_is_reserved():
    assert list_nodes_to_restart(build_context(S1, reserved(S1))) == [SERVER]


@pytest.mark.parametrize(("name", "expected"), [(S2, "would be a downgrade"), (A1, "")])
def test_only_a_skipped_agent_is_left_out_of_the_versions(name, expected):
    registered = build_registered()
    next(node for node in registered.nodes if node.name == name).kubelet = "v1.36.9+rke2r1"
    context = build_context(None, [skip(name)], cluster=skips.leave_out_nodes(CLUSTER, [name], S1))
    assert_check(target.check_target(context), [registered], expected)


@pytest.mark.parametrize(("release", "expected"), [((1, 37), ""), ((1, 36), "removes it")])
def test_an_api_that_the_target_removes_must_be_out_of_use(release, expected):
    metrics = SimpleNamespace(removals={"example.com/v1beta1 things": release})
    assert_check(target.check_removed_apis(build_context(None)), [{S1: (metrics, 60)}], expected)


def test_removed_apis_are_inconclusive_without_the_metrics_of_every_server():
    results = {S1: (SimpleNamespace(removals={}), 60), S2: NO_ANSWER}
    with pytest.raises(InconclusiveError, match="no answer"):
        run_check(target.check_removed_apis(build_context(None)), results)


@pytest.mark.parametrize(("missing", "expected"), [(0, ""), (1, "are free for RKE2's files")])
def test_a_node_needs_space_for_the_new_images(missing, expected):
    free = CLUSTER.limits.roll_disk_free_bytes - missing
    assert_check(preflight.check_disk_space(build_context()), [{S1: free}], expected)


def test_accepting_small_disks_does_not_accept_one_that_cannot_be_measured():
    context = replace(build_context(accepted={"next.test": "it is known"}), acceptable=True)
    with pytest.raises(InconclusiveError, match="no answer"):
        run_check(preflight.check_disk_space(context), {S1: NO_ANSWER})


def test_a_missing_prerequisite_of_the_host_stops_the_restart():
    for answer in ((PROBLEM, ()), ((), PROBLEM)):
        check = check_prerequisites(build_context())
        assert_check(check, [answer], "something is wrong")


def test_the_hosts_can_be_checked_for_an_upgrade_that_has_no_target_yet():
    check = check_prerequisites(build_context(target=None))
    assert_check(check, [((), ())], "")
