"""A node passes its maintenance only if it was changed, and is replaced only when that is safe."""

from types import SimpleNamespace
from unittest.mock import MagicMock, patch

import pytest

from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.components.nodes.tokens import PasswdState
from rke2_acceptance.components.secrets.encryption import EncryptionStatus
from rke2_acceptance.operations.roll_checks import (
    certificates,
    changes,
    configuration,
    encryption_key,
    maintenance,
    replacement,
)
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from selftests.operations.rolls.refusals.answers import (
    RUNNING,
    STOPPED,
    assert_check,
    assert_failure,
    build_not_found,
    build_query,
    build_response,
)
from selftests.operations.rolls.test_gate_refusals import (
    NO_ANSWER,
    PROBLEM,
    assert_refusal,
    build_context,
    run_check,
)
from selftests.operations.rolls.test_skips import CLUSTER, SERVERS
from selftests.procedures.rolls.test_rule_refusals import (
    A1,
    OLD,
    S1,
    S2,
    S3,
    TARGET,
    passed,
    reserved,
)
from selftests.procedures.rolls.test_store import build_event

SERVICES = ("the kubelet", "the API server", "etcd")
SAVED_STATE = {
    **dict.fromkeys(
        ["boot_id", "process", "uid", "authorities", "the supervisor", *SERVICES], "old"
    ),
    "members": ["old"],
}
NO_PASSWORD = build_not_found(f"{S2}.node-password.rke2")


def build_maintenance(kind, name=S2, events=()):
    facts = {maintenance.SAVED_STATE: {name: SAVED_STATE}, "versions": {name: OLD}}
    order = {"order": [name]} if kind == "replace" else {}
    return build_context(name, events, kind=kind, target=None, facts=facts, **order)


@pytest.mark.parametrize(
    ("kind", "answer", "expected"),
    [
        ("reboot", "new", ""),
        ("reboot", "old", "has not been rebooted"),
        ("restart", "new", ""),
        ("restart", "old", "has not been restarted"),
        ("restart", "", "has not been restarted"),
        ("replace", ("new", ["new"]), ""),
        ("replace", (None, []), "has not registered"),
        ("replace", ("old", ["new"]), "has not been replaced"),
        ("replace", ("new", ["old", "new"]), "has not been replaced"),
    ],
)
def test_a_node_that_was_not_changed_does_not_pass(kind, answer, expected):
    assert_check(changes.check_node_changed(build_maintenance(kind)), [answer], expected)


def test_a_change_cannot_be_proved_without_the_saved_state():
    context = build_context(kind="reboot", target=None)
    with pytest.raises(InconclusiveError, match="nothing to compare with"):
        run_check(changes.check_node_changed(context), "new")


@pytest.mark.parametrize(("binary", "expected"), [(OLD, ""), (TARGET, "the rke2 binary on disk")])
def test_a_restart_must_not_activate_another_binary(binary, expected):
    query = SimpleNamespace(subquery=build_query(binary))
    with patch.object(Installation, "binary_version", query):
        check = changes.check_installed_version(build_maintenance("restart"))
        assert_failure(run_query(MagicMock(), check), expected)


@pytest.mark.parametrize(
    ("kubelet", "expected"), [(OLD, ""), (TARGET, "kubelet reports"), (None, "kubelet reports")]
)
def test_the_kubelet_must_keep_its_version(kubelet, expected):
    registered = kubelet and SimpleNamespace(kubelet=kubelet)
    check = changes.check_running_version(build_maintenance("restart"))
    assert_check(check, [registered], expected)


def test_a_version_that_was_not_recorded_is_inconclusive():
    context = build_context(kind="restart", target=None)
    with pytest.raises(InconclusiveError, match="no record of its version"):
        run_check(changes.check_installed_version(context), OLD)


@pytest.mark.parametrize(
    ("supervisor", "on_disk", "served", "expected"),
    [
        ("new", "new", "new", ""),
        ("new", "old", "old", "etcd has no new certificate on disk"),
        ("new", "", "", "etcd has no new certificate on disk"),
        ("new", "new", "old", "etcd still serves its old certificate"),
        ("new", "new", "", "etcd does not serve any certificate"),
        ("old", "new", "new", "the supervisor still serves its old certificate"),
        ("", "new", "new", "the supervisor does not serve any certificate"),
    ],
)
def test_every_service_must_serve_a_new_certificate(supervisor, on_disk, served, expected):
    digests = dict.fromkeys(SERVICES, ("new", "new")) | {"etcd": (on_disk, served)}
    check = certificates.check_certificates_renewed(build_maintenance("certificates"))
    assert_check(check, [(supervisor, digests)], expected)


@pytest.mark.parametrize(("digest", "expected"), [("old", ""), ("new", "the CAs are not the ones")])
def test_a_rotation_must_keep_the_cas(digest, expected):
    check = certificates.check_same_authorities(build_maintenance("certificates"))
    assert_check(check, [digest], expected)


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"cni": ("canal",)}, ""),
        ({"cni": ("cilium",)}, "does not run with the `cni`"),
        ({}, "does not run with the `cni`"),
        ({"cni": ("canal",), "profile": ("cis",)}, "does not run with the `profile`"),
    ],
)
def test_a_restarted_node_must_run_with_the_settings_of_its_files(settings, expected):
    startup = SimpleNamespace(file_values=settings, unit=SimpleNamespace(flags={}))
    registered = SimpleNamespace(get_annotation=lambda _: '["server", "--cni", "canal"]')
    check = configuration.check_arguments(build_maintenance("restart"))
    assert_check(check, [(startup, registered)], expected)


@pytest.mark.parametrize(
    ("changed", "comparison", "expected"),
    [
        ({}, (), ""),
        ({}, PROBLEM, "something is wrong"),
        ({"server": ()}, (), "would found a new cluster"),
        ({"server": (f"https://{S2}:9345",)}, (), "which is the node itself"),
        ({"server": ("https://localhost:9345",)}, (), "which is the node itself"),
        ({"server": (f"https://{S1}:6443",)}, (), "not the URL of a supervisor"),
        ({"server": (f"http://{S1}:9345",)}, (), "not the URL of a supervisor"),
        ({"cluster-cidr": ("10.99.0.0/16",)}, (), "its `cluster-cidr` is"),
        ({"service-cidr": ("10.99.0.0/16",)}, (), "its `service-cidr` is"),
        ({"cluster-domain": ("other.local",)}, (), "its `cluster-domain` is"),
        ({"disable-apiserver": ("true",)}, (), "its `disable-apiserver` is"),
        ({"disable-etcd": ("true",)}, (), "its `disable-etcd` is"),
    ],
)
def test_a_rebuilt_server_starts_only_if_it_would_join_this_cluster(
    monkeypatch, changed, comparison, expected
):
    monkeypatch.setattr(configuration, "get_running_settings", lambda *_: {})
    monkeypatch.setattr(configuration, "check_shared_settings", lambda *_: comparison)
    settings = {
        "server": (f"https://{S1}:9345",),
        "cluster-cidr": (str(CLUSTER.network.pods),),
        "service-cidr": (str(CLUSTER.network.services),),
    }
    startup = SimpleNamespace(values=settings | changed, locate=lambda _: "config.yaml")
    answers = [startup, (startup, SimpleNamespace(nodes=[]))]
    assert_check(configuration.check_join_settings(build_maintenance("replace")), answers, expected)


@pytest.mark.parametrize(
    ("password", "expected"), [("ours", ""), ("other", "not this cluster's"), (None, "no token")]
)
def test_a_rebuilt_node_needs_a_token_of_this_cluster(password, expected):
    token = password and SimpleNamespace(password=password)
    current = (CLUSTER.node(S1), SimpleNamespace(password="ours"))
    check = configuration.check_join_token(build_maintenance("replace"))
    assert_check(check, [[token, current, current], None, {S2: ()}], expected)


@pytest.mark.parametrize(
    ("configured", "stored", "expected"),
    [("agent", "agent", ""), ("other", "agent", "`agent-token`"), (None, "agent", "`agent-token`")],
)
def test_a_rebuilt_server_needs_the_cluster_s_agent_token(configured, stored, expected):
    token = SimpleNamespace(password="ours")
    current = [(CLUSTER.node(S1), token), (CLUSTER.node(S1), SimpleNamespace(password=stored))]
    check = configuration.check_join_token(build_maintenance("replace"))
    next(check)
    check.send([token, *current])
    (on_node,) = check.send(SimpleNamespace(values={})).values()
    own = (configured and SimpleNamespace(password=configured), PasswdState.MISSING)
    assert_check(on_node, [own, PasswdState.INTACT], expected)


def build_status(key="old", stage="reencrypt_finished", *, enabled=True):
    return EncryptionStatus(stage=stage, active=f"aescbckey-{key}", enabled=enabled)


def build_rotation(name=S1, events=()):
    facts = {"rotated_at": "old"}
    return build_context(name, events, kind="encryption-key", target=None, facts=facts)


def build_statuses(changed):
    return dict.fromkeys(SERVERS, build_status()) | changed


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (build_status(), ""),
        (build_status(enabled=False), "does not encrypt Secrets"),
        (build_status(stage="prepare"), "its rotation stage is"),
    ],
)
def test_a_key_is_rotated_only_if_every_server_encrypts_with_a_stable_key(status, expected):
    check = encryption_key.check_rotation_possible(build_rotation(None))
    assert_check(check, [build_statuses({S3: status})], expected)


@pytest.mark.parametrize(
    ("settings", "expected"), [({"secrets-encryption": "true"}, ""), ({}, "does not have")]
)
def test_the_runbook_rotates_a_key_only_if_encryption_is_declared(settings, expected):
    check = encryption_key.check_encryption_declared(build_rotation(None))
    assert_check(check, [{S1: settings}], expected)


@pytest.mark.parametrize(
    ("name", "events", "changed", "expected"),
    [
        (S1, [], {S1: build_status("new")}, ""),
        (S1, [], {}, "no server has a new encryption key"),
        (S1, [], {S1: build_status("new", "reencrypt_active")}, "still being re-encrypted"),
        (S2, [], {S1: build_status("new")}, f"so it must restart before {S2}"),
        (S2, passed(S1), {S1: build_status("new")}, ""),
        (S1, reserved(S1), {S1: NO_ANSWER}, ""),
        (S1, reserved(S1), {S2: build_status(stage="reencrypt_active")}, "being re-encrypted"),
    ],
)
def test_a_server_restarts_only_after_the_re_encryption(name, events, changed, expected):
    check = encryption_key.check_may_restart(build_rotation(name, events))
    assert_check(check, [build_statuses(changed)], expected)


@pytest.mark.parametrize(("events", "silent"), [([], S1), ([], S2), (reserved(S1), S2)])
def test_no_server_restarts_while_a_stage_of_the_rotation_is_unknown(events, silent):
    statuses = build_statuses({S3: build_status("new"), silent: NO_ANSWER})
    with pytest.raises(InconclusiveError):
        run_check(encryption_key.check_may_restart(build_rotation(S1, events)), statuses)


def test_a_server_that_is_switching_keys_counts_as_the_one_that_rotated():
    roll = build_rotation().state
    assert encryption_key._has_rotated(build_status(stage="reencrypt_active"), roll)
    assert not encryption_key._has_rotated(build_status(), roll)


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (build_status("new"), ""),
        (build_status("old"), "does not have the new key"),
        (build_status("new", enabled=False), "does not have the new key"),
        (build_status("new", "start"), "not that of the finished rotation"),
        (build_status("newer"), "not that of the finished rotation"),
    ],
)
def test_a_restarted_server_must_have_the_same_new_key_as_the_others(status, expected):
    first = build_event(EventType.NODE_PASSED, S1, facts={"rotated_at": "new"})
    check = encryption_key.check_new_key_loaded(build_rotation(S2, [first]))
    assert_check(check, [status], expected)


def test_no_key_counts_as_new_if_the_old_one_was_not_saved():
    context = build_context(kind="encryption-key", target=None)
    with pytest.raises(InconclusiveError, match="which key was the old one"):
        run_check(encryption_key.check_new_key_loaded(context), build_status())


@pytest.mark.parametrize(("is_healthy", "expected"), [(True, ""), (False, "member is unhealthy")])
def test_a_member_is_removed_only_if_the_others_are_healthy(is_healthy, expected):
    check = replacement.check_other_members(build_maintenance("replace"))
    assert_check(check, [{S1: True, S3: is_healthy}], expected)


@pytest.mark.parametrize(
    ("events", "answer", "expected"),
    [
        ([], (None, [], NO_PASSWORD), ""),
        ([], ("old", [], NO_PASSWORD), "its Node still exists"),
        ([], ("new", [], NO_PASSWORD), "although it was not released"),
        ([], (None, ["old"], NO_PASSWORD), "etcd still has its old member"),
        ([], (None, [], build_response({})), "still has its old node password"),
        (reserved(S2), ("new", ["new"], build_response({})), ""),
        (reserved(S2), ("old", [], NO_PASSWORD), "its Node still exists"),
    ],
)
def test_a_rebuilt_node_starts_only_once_the_old_one_is_gone(events, answer, expected):
    check = replacement.check_old_node_removed(build_maintenance("replace", events=events))
    assert_check(check, [answer, "https://127.0.0.1:2379"], expected)


@pytest.mark.parametrize(
    ("unit", "has_data", "expected"),
    [(STOPPED, False, ""), (RUNNING, False, "is already running"), (STOPPED, True, "RKE2's data")],
)
def test_a_rebuilt_node_starts_only_on_a_wiped_host(monkeypatch, unit, has_data, expected):
    monkeypatch.setattr(replacement, "read_file_stat", bool)
    answers = [(None, unit, [False, has_data]), "wipe it"]
    assert_check(replacement.check_host_wiped(build_maintenance("replace")), answers, expected)


@pytest.mark.parametrize(
    ("name", "digest", "expected"),
    [(S2, "old", ""), (S2, "new", "founded a new cluster"), (A1, "new", "joined another cluster")],
)
def test_a_rebuilt_node_must_have_the_cas_of_this_cluster(name, digest, expected):
    check = replacement.check_same_cluster(build_maintenance("replace", name))
    assert_check(check, [digest, "wipe it"], expected)


@pytest.mark.parametrize(
    ("kind", "name", "keys"),
    [
        ("restart", S2, {"process"}),
        ("reboot", S2, {"boot_id"}),
        ("replace", S2, {"uid", "members", "authorities"}),
        ("certificates", S2, {"process", "authorities", "the supervisor", *SERVICES}),
        ("certificates", A1, {"process", "authorities", "the kubelet"}),
    ],
)
def test_everything_that_proves_the_change_is_saved(kind, name, keys):
    queries = next(changes._query_state(build_maintenance(kind, name), CLUSTER.node(name)))
    assert queries.keys() == keys


@pytest.mark.parametrize(
    ("name", "events", "names"), [(S2, [], [S2]), (S2, reserved(S2), []), (None, [], [])]
)
def test_a_repeated_step_does_not_save_the_state_of_a_changed_node(name, events, names):
    assert list(next(changes.save_state(build_maintenance("restart", name, events)))) == names


@pytest.mark.parametrize(("is_open", "saved"), [(False, {"rotated_at": "2025"}), (True, {})])
def test_the_oldest_key_is_saved_only_when_the_roll_opens(is_open, saved):
    context = build_rotation(None)
    if not is_open:
        context.state.events.clear()
    statuses = dict.fromkeys(SERVERS, build_status("2025")) | {S1: build_status("2026")}
    run_check(encryption_key.check_rotation_possible(context), statuses)
    assert context.saved == saved


@pytest.mark.parametrize(
    ("context", "first"),
    [(build_rotation(), S3), (build_rotation(S1, passed(S3)), None), (build_context(), None)],
)
def test_the_server_that_rotated_the_key_is_chosen_first(monkeypatch, context, first):
    statuses = build_statuses({S1: NO_ANSWER, S3: build_status("new")})
    monkeypatch.setattr(encryption_key.Encryption, "statuses", lambda _: statuses)
    assert encryption_key.find_rotated_server(CLUSTER, None, context.state) == first


@pytest.mark.parametrize(
    ("kind", "names", "expected"),
    [
        (RollKind.ENCRYPTION_KEY, SERVERS, ""),
        (RollKind.ENCRYPTION_KEY, [S1, S2], f"the roll leaves out {S3}"),
        (RollKind.RESTART, [S1, S2], ""),
    ],
)
def test_a_key_rotation_must_cover_every_api_server(kind, names, expected):
    assert_refusal(maintenance.explain_refusal(CLUSTER, kind, names), expected)
