"""Each protection of the restore drill ends it in the right place, and nothing more is changed."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.host.machine import (
    SERVER_DB_DIR,
    EtcdRemnants,
    MachineIdentity,
)
from rke2_acceptance.cluster.queries.milestones import GUARDING, RESET, RESTORED
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.etcd.etcd import NodeEtcdView
from rke2_acceptance.components.restore_drill import preflight, restore
from rke2_acceptance.components.restore_drill.preflight import require_restore_preconditions
from rke2_acceptance.components.restore_drill.reset import evaluate_reset
from rke2_acceptance.drills.locks import DrillRefusedError, StopRequestedError
from rke2_acceptance.drills.recovery import UndoFailedError
from rke2_acceptance.drills.units import TransientUnit, UndoUnits
from selftests.components.restore_drill.fake_servers import (
    BASTION,
    CP01,
    CP02,
    CP03,
    FAILS,
    MARKERS,
    PATH,
    build_configuration,
    build_members,
    build_mounts,
    build_reset_run,
    build_setup,
)
from selftests.components.restore_drill.test_restore import marker, services
from selftests.components.restore_drill.test_snapshot import file
from selftests.components.texts import CPS
from selftests.components.world import Reply, wetopi
from selftests.drills.runbook_drills import build_restore

LOCK = f"lock {BASTION}"
LATCH = f"latch {BASTION}"
UNLATCH = f"unlatch {BASTION}"
SENT_RESET = f"reset {CP01}"
START_ALL = [f"free {host}" for host in CPS]
REMOVE_GUARDS = [f"end {host}" for host in reversed(CPS)]
ALL_CHANGES = [
    LOCK,
    *(f"{change} {host}" for host in CPS for change in ("install", "open", "arm")),
    *(f"{change} {host}" for host in CPS for change in ("stop", "killall")),
    f"seal {CP02}",
    f"seal {CP03}",
    LATCH,
    SENT_RESET,
    *(f"lift {host}" for host in CPS),
    *REMOVE_GUARDS,
    UNLATCH,
]
PROBLEM = ("something is wrong",)
NO_ANSWER = InconclusiveError("the host did not answer")
DEAD_UNIT = TransientUnit("rke2-undo-earlier.timer", "loaded", "inactive", "dead")
CORRUPT = file(trailer="c" * 64)
WITHOUT_KEEPALIVED = replace(services(), keepalived=replace(services().keepalived, active="failed"))
VOLUME = "/var/lib/kubelet/pods/1/volumes/kubernetes.io~csi/data/mount"


def list_changes_up_to(last):
    return ALL_CHANGES[: ALL_CHANGES.index(last) + 1]


def run_drill(servers):
    build_restore(servers.context, servers.snapshot).run()


def test_a_restore_makes_its_changes_in_the_safe_order(servers):
    run_drill(servers)
    assert servers.changes == ALL_CHANGES
    assert (RESET, "done", CP01) in servers.log
    assert servers.log[-2:] == [("latch", "cleared", BASTION), (RESTORED, "done", None)]


def test_the_reset_has_its_path_and_environment_and_no_time_limit(servers):
    run_drill(servers)
    command = servers.commands[SENT_RESET].command
    assert command.endswith(f" --cluster-reset-restore-path={PATH} --etcd-s3=false'")
    settings = ["Type=oneshot", "RemainAfterExit=yes", "TimeoutStartSec=infinity"]
    # The tests of seal.sh show that `launch` adds the environment of the server.
    assert {"launch", *(f"--property={setting}" for setting in settings)} <= {*command.split()}


def test_each_timer_asks_the_first_server_is_retried_and_stops_no_step(servers):
    run_drill(servers)
    for host in CPS:
        command = servers.commands[f"arm {host}"].command.partition(" && sudo -n sh -c")[0]
        assert command.endswith(f" {wetopi().first_control_plane.address}'")
        assert "--property=Restart=on-failure" in command
        assert "systemctl" not in command


def test_each_server_is_asked_for_the_programs_that_its_timer_needs(servers):
    run_drill(servers)
    for host in CPS:
        assert " in curl flock ss timeout;" in servers.commands[f"missing commands {host}"].command


def test_the_reset_makes_earlier_results_stale(servers):
    steps = []
    servers.context.log = lambda title, **fields: steps.append((title, fields)) or True
    run_drill(servers)
    assert [title for title, fields in steps if fields.get("stales")] == [RESET]


def expire_authorization_at(servers, step_title):
    context = servers.context

    def log(title, **_fields):
        if title == step_title:
            context.authorization = replace(context.authorization, window=0.0)
        return True

    context.log = log


def test_an_authorization_that_expires_before_the_reset_undoes_the_drill(servers):
    expire_authorization_at(servers, "latch")
    with pytest.raises(InconclusiveError, match="expired"):
        run_drill(servers)
    assert SENT_RESET not in servers.changes
    assert set(START_ALL) <= set(servers.changes)


def test_an_authorization_that_expires_during_the_reset_lets_the_servers_start(servers):
    expire_authorization_at(servers, RESET)
    run_drill(servers)
    assert servers.changes == ALL_CHANGES


def test_another_run_s_lock_refuses_the_restore(servers):
    servers.override("lock", Reply(stderr="mkdir: File exists", rc=1))
    with pytest.raises(DrillRefusedError, match="holds the drill lock"):
        run_drill(servers)
    assert servers.changes == [LOCK]


def list_unmet_preconditions():
    """Yield a query, its answer, the argument for which it is given, and the expected message."""
    yield "health", PROBLEM, None, "unhealthy before the restore"
    yield "marker", None, 1, "marker 1 is gone"
    yield "marker", None, 2, "marker 2 is gone"
    yield "configuration", build_configuration(server=("https://x",)), None, "sets `server`"
    yield "configuration", build_configuration(**{"etcd-s3": ("false", "true")}), None, "`etcd-s3`"
    yield "setup", build_setup("0" * 64), CP01, "its token differs"
    yield "setup", replace(build_setup(), variables=frozenset({"RKE2_URL"})), CP01, "RKE2_URL"
    for query in ("encryption", "new key", "vm snapshots"):
        yield query, PROBLEM, None, "something is wrong"
    for host in (CP01, BASTION):
        yield "file", None, host, "does not exist"
        yield "file", CORRUPT, host, "is corrupt"
    yield "file", file(sha256="d" * 64), BASTION, "SHA-256"
    for host in CPS:
        yield "free bytes", 1, host, host
        yield "leftovers", (DEAD_UNIT,), host, "left over from an earlier drill"
        yield "mounts", build_mounts(host, VOLUME), host, "refusing to run rke2-killall.sh"
        yield "mounts", build_mounts(host, SERVER_DB_DIR), host, "is a mount point"
        yield "mounts", build_mounts(host, f"{SERVER_DB_DIR}/etcd"), host, "is a mount point"
        yield "missing commands", Reply("flock\n"), host, "`flock` is not installed"
        yield "services", services(UnitFileState="disabled"), host, "expected enabled"
    yield "services", services(UnitFileState="enabled-runtime"), CP02, "expected enabled"
    yield "mounts", build_mounts(CP02, f"{SERVER_DB_DIR}/snapshots"), CP02, "is a mount point"
    yield "remnants", EtcdRemnants("/data/db", ()), CP03, "resolves to `/data/db`"
    for mark in ("sealed-old", "reset-old", "restored-old", "db.sealed-old"):
        yield "marks", Reply(f"seal.sh\n{mark}\n"), CP03, f"{mark} was left by an unfinished"


@pytest.mark.parametrize(("query", "answer", "on", "message"), list(list_unmet_preconditions()))
def test_an_unmet_precondition_changes_no_server(servers, query, answer, on, message):
    servers.override(query, answer, on=on)
    with pytest.raises(CheckFailedError, match=message):
        run_drill(servers)
    assert servers.changes == [LOCK]


@pytest.mark.parametrize(
    ("query", "answer"),
    [
        *((query, NO_ANSWER) for query in ("health", "marker", "configuration", "setup", "file")),
        *((query, NO_ANSWER) for query in ("encryption", "vm snapshots", "free bytes", "sizes")),
        *((query, NO_ANSWER) for query in ("leftovers", "mounts", "services", "remnants")),
        *((query, NO_ANSWER) for query in ("machine", "members")),
        *((command, FAILS) for command in ("marks", "missing commands")),
        ("clock", Reply("1796044509.000000000\n", rc=1)),
    ],
)
def test_an_unknown_precondition_changes_no_server(servers, query, answer):
    servers.override(query, answer)
    with pytest.raises(InconclusiveError):
        run_drill(servers)
    assert servers.changes == [LOCK]


def test_the_preconditions_are_not_judged_by_earlier_answers(servers):
    require_restore_preconditions(servers.context, servers.snapshot)
    servers.override("marker", None)
    with pytest.raises(CheckFailedError, match="is gone"):
        require_restore_preconditions(servers.context, servers.snapshot)


def test_no_server_is_changed_unless_the_old_names_of_the_members_are_known(servers):
    views = tuple(NodeEtcdView(host, Unknown("no answer"), Unknown("no answer")) for host in CPS)
    servers.override("members", replace(build_members(), views=views), times=1)
    with pytest.raises(InconclusiveError, match="no server listed etcd's members"):
        run_drill(servers)
    assert servers.changes == [LOCK]


@pytest.mark.parametrize("host", CPS)
def test_one_server_that_lists_the_members_is_enough_to_know_their_old_names(servers, host):
    old = build_members(*CPS, suffix="0" * 8)
    silent = Unknown("no answer")
    views = tuple(
        replace(old.views[0], node=name) if name == host else NodeEtcdView(name, silent, silent)
        for name in CPS
    )
    servers.override("members", replace(old, views=views), times=1)
    servers.override("members", build_members(CP01, suffix="0" * 8), after=f"lift {CP01}")
    assert_frozen(
        servers, CheckFailedError, "still has its old name", list_changes_up_to(f"lift {CP01}")
    )


def test_the_encryption_is_compared_with_that_of_the_snapshot(servers, monkeypatch):
    def check_unchanged(before, current, _cluster):
        return () if before == current else (f"it was {before}, and it is {current}",)

    monkeypatch.setattr(preflight, "check_encryption_enabled", lambda *_: ())
    monkeypatch.setattr(preflight, "check_encryption_unchanged", check_unchanged)
    servers.snapshot.encryption = "the old key"
    servers.override("encryption", "a new key")
    with pytest.raises(CheckFailedError, match="it was the old key, and it is a new key"):
        run_drill(servers)
    assert servers.changes == [LOCK]


def test_each_server_s_runtime_is_compared_with_its_own_pods_in_the_api(servers, monkeypatch):
    compared = []
    monkeypatch.setattr(
        restore, "check_runtime_matches_api", lambda *arguments: compared.append(arguments) or ()
    )
    servers.override("all pods", "the pods in the API")
    for host in CPS:
        servers.override("pods", f"the pods on {host}", on=host)
    run_drill(servers)
    assert compared == [(host, f"the pods on {host}", "the pods in the API") for host in CPS]


@pytest.mark.parametrize("path", ["", "/tmp/snapshot", f"{PATH} 2", f"{PATH};id", f"{PATH}$HOME"])
def test_a_wrong_restore_path_changes_no_server(servers, path):
    servers.snapshot.path = path
    with pytest.raises(CheckFailedError, match="the restore path is"):
        run_drill(servers)
    assert servers.changes == [LOCK]


@pytest.mark.parametrize(
    ("query", "answer", "on"),
    [
        ("marks", Reply("seal.sh\nlock\nspare-old\ndb\ndb.before-old\n"), None),
        ("mounts", build_mounts(CP01, f"{SERVER_DB_DIR}/snapshots"), CP01),
        ("mounts", build_mounts(CP02, f"{SERVER_DB_DIR}2"), CP02),
        ("remnants", EtcdRemnants("/data/db", ()), CP01),
        ("kube-proxy", PROBLEM, CP02),
    ],
)
def test_what_does_not_hinder_the_restore_is_allowed(servers, query, answer, on):
    servers.override(query, answer, on=on)
    run_drill(servers)
    assert servers.changes == ALL_CHANGES


@pytest.mark.parametrize("step", [GUARDING, "open the run", "arm the undo"])
def test_no_server_is_stopped_if_its_guard_cannot_be_logged(servers, step):
    servers.unwritable_steps.add(step)
    with pytest.raises(InconclusiveError, match="the apply log cannot be written"):
        run_drill(servers)
    expected = {
        GUARDING: [],
        "open the run": ["install", "free", "end"],
        "arm the undo": ["install", "open", "free", "end"],
    }
    assert servers.changes == [LOCK, *(f"{change} {CP01}" for change in expected[step])]


@pytest.mark.parametrize(
    ("query", "answer", "last", "guarded"),
    [
        ("install", FAILS, "install", [CP01]),
        ("open", FAILS, "open", [CP01, CP02]),
        ("timer", UndoUnits(DEAD_UNIT, DEAD_UNIT), "arm", [CP01, CP02]),
    ],
)
def test_no_server_is_stopped_unless_all_are_guarded(servers, query, answer, last, guarded):
    servers.override(query, answer, on=CP02)
    with pytest.raises(InconclusiveError):
        run_drill(servers)
    undo = [*(f"free {host}" for host in guarded), *(f"end {host}" for host in reversed(guarded))]
    assert servers.changes == [*list_changes_up_to(f"{last} {CP02}"), *undo]


@pytest.mark.parametrize(("query", "answer"), [("signal", "SIGINT"), ("flags", Reply("STOP\n"))])
@pytest.mark.parametrize("last", list_changes_up_to(LATCH))
def test_a_request_to_stop_before_the_reset_allows_only_the_undo(servers, query, answer, last):
    servers.override(query, answer, after=last)
    with pytest.raises(StopRequestedError):
        run_drill(servers)
    # The latch changes no server, so it is set without looking for such a request first.
    done = list_changes_up_to(LATCH if last == f"seal {CP03}" else last)
    guarded = [host for host in CPS if f"install {host}" in done]
    undo = [*(f"free {host}" for host in guarded), *(f"end {host}" for host in reversed(guarded))]
    assert servers.changes == [*done, *undo, *([UNLATCH] if LATCH in done else [])]


@pytest.mark.parametrize("host", CPS)
@pytest.mark.parametrize("answer", [PROBLEM, NO_ANSWER])
def test_no_database_is_moved_unless_all_ports_are_closed(servers, host, answer):
    servers.override("ports", answer, on=host)
    with pytest.raises(InconclusiveError, match="ports of all three servers are closed"):
        run_drill(servers)
    assert servers.changes == [*list_changes_up_to(f"killall {CP03}"), *START_ALL, *REMOVE_GUARDS]


@pytest.mark.parametrize(("peer", "last"), [(CP02, f"killall {CP03}"), (CP03, f"seal {CP02}")])
@pytest.mark.parametrize(
    ("query", "answer", "message"),
    [
        ("machine", MachineIdentity("2" * 32, CP02), "before the drill it was"),
        ("machine", MachineIdentity("1" * 32, "clone"), "before the drill it was"),
        ("services", services(), "rke2-server is active"),
        ("services", services(ActiveState="activating"), "rke2-server is activating"),
        ("services", services(ActiveState="deactivating"), "rke2-server is deactivating"),
        ("remnants", EtcdRemnants(SERVER_DB_DIR, ("etcd",)), "an etcd process is still running"),
        ("remnants", EtcdRemnants("/data/db", ()), "is a symlink"),
    ],
)
def test_a_peer_s_database_stays_unless_it_is_safe_to_move(
    servers, *, peer, last, query, answer, message
):
    servers.override(query, answer, on=peer, after=last)
    with pytest.raises(CheckFailedError, match=message):
        run_drill(servers)
    assert servers.changes == [*list_changes_up_to(last), *START_ALL, *REMOVE_GUARDS]


def test_a_failed_unit_counts_as_stopped(servers):
    servers.override("services", services(ActiveState="failed"), after=f"killall {CP03}", times=2)
    run_drill(servers)
    assert servers.changes == ALL_CHANGES


@pytest.mark.parametrize("failing", [f"stop {CP02}", f"killall {CP03}", f"seal {CP03}"])
def test_a_failed_step_before_the_reset_is_undone(servers, failing):
    change, host = failing.split()
    servers.override(change, FAILS, on=host)
    with pytest.raises(InconclusiveError, match=f"failed on {host}"):
        run_drill(servers)
    assert servers.changes == [*list_changes_up_to(failing), *START_ALL, *REMOVE_GUARDS]


def test_there_is_no_reset_unless_the_latch_is_set(servers):
    servers.override("latch", FAILS)
    with pytest.raises(InconclusiveError, match="cannot set the latch"):
        run_drill(servers)
    # The latch may exist although its command failed, so it is cleared.
    assert servers.changes == [*list_changes_up_to(LATCH), *START_ALL, *REMOVE_GUARDS, UNLATCH]


@pytest.mark.parametrize(
    ("step", "last", "then"), [("latch", f"seal {CP03}", []), (RESET, LATCH, [UNLATCH])]
)
def test_there_is_no_reset_unless_it_and_its_latch_are_logged(servers, step, last, then):
    servers.unwritable_steps.add(step)
    with pytest.raises(InconclusiveError, match="the apply log cannot be written"):
        run_drill(servers)
    assert servers.changes == [*list_changes_up_to(last), *START_ALL, *REMOVE_GUARDS, *then]


def test_the_undo_starts_the_reachable_servers_first_and_then_tries_the_others_again(servers):
    servers.unwritable_steps.add(RESET)
    servers.override("free", FAILS, on=CP01, times=2)
    with pytest.raises(InconclusiveError, match="the apply log cannot be written"):
        run_drill(servers)
    undo = [*START_ALL, f"free {CP01}", f"free {CP01}", *REMOVE_GUARDS, UNLATCH]
    assert servers.changes == [*list_changes_up_to(LATCH), *undo]


@pytest.mark.parametrize(
    ("query", "answer", "on", "undo"),
    [
        ("free", FAILS, CP02, [*START_ALL, f"free {CP02}", f"free {CP02}"]),
        ("health", PROBLEM, None, START_ALL),
        ("end", FAILS, CP03, [*START_ALL, f"end {CP03}", f"end {CP03}"]),
    ],
)
def test_a_failed_undo_keeps_the_timers_and_the_latch(servers, query, answer, on, undo):
    servers.unwritable_steps.add(RESET)
    servers.override(query, answer, on=on, after=LATCH)
    with pytest.raises(UndoFailedError, match="there was no reset"):
        run_drill(servers)
    assert servers.changes == [*list_changes_up_to(LATCH), *undo, LATCH]


@pytest.mark.parametrize("status", [75, 77])
def test_a_reset_that_the_server_refused_is_undone(servers, status):
    servers.override("reset run", build_reset_run(status, ""))
    with pytest.raises(InconclusiveError, match="refused the reset"):
        run_drill(servers)
    undo = [f"free-if-unused {CP01}", *START_ALL, *REMOVE_GUARDS, UNLATCH]
    assert servers.changes == [*list_changes_up_to(SENT_RESET), *undo]


def assert_frozen(servers, error_type, message, changes):
    """Assert that the drill fails after these changes, and then only records why in the latch."""
    with pytest.raises(error_type, match=f"(?s)FROZEN.*{message}"):
        run_drill(servers)
    assert servers.changes == [*changes, LATCH]
    assert b"FROZEN" in servers.commands[LATCH].stdin
    assert ("freeze", "frozen", None) in servers.log


def test_the_status_of_a_refusal_starts_no_peer_if_the_marks_show_that_the_reset_began(servers):
    servers.override("reset run", build_reset_run(75, ""))
    servers.override("free-if-unused", Reply(stderr="the reset began", rc=76))
    changes = [*list_changes_up_to(SENT_RESET), f"free-if-unused {CP01}"]
    assert_frozen(servers, InconclusiveError, "the reset began", changes)


@pytest.mark.parametrize(
    ("reset", "error_type", "message"),
    [
        (build_reset_run(1), CheckFailedError, "although it printed its success message"),
        (build_reset_run(76, ""), CheckFailedError, "exited with status 76"),
        (build_reset_run(0, ""), CheckFailedError, "without its success message"),
        (build_reset_run(active="activating"), CheckFailedError, "still running"),
        (build_reset_run(load="not-found"), InconclusiveError, "the node was rebooted"),
        (NO_ANSWER, InconclusiveError, "did not answer"),
        (KeyboardInterrupt(), InconclusiveError, "KeyboardInterrupt"),
    ],
)
def test_a_reset_that_did_not_succeed_is_not_repeated_or_undone(
    servers, reset, error_type, message
):
    servers.override("reset run", reset)
    assert_frozen(servers, error_type, message, list_changes_up_to(SENT_RESET))
    assert (RESET, "done", CP01) not in servers.log


@pytest.mark.parametrize(
    "first_answer",
    [build_reset_run(active="activating"), build_reset_run(0, ""), NO_ANSWER],
    ids=["it still runs", "its output was read before it exited", "one query fails"],
)
def test_a_reset_is_not_given_up_too_early(servers, first_answer):
    servers.set_limits(cluster_reset=0.0 if first_answer is NO_ANSWER else 60.0)
    servers.override("reset run", first_answer, times=1)
    run_drill(servers)
    assert servers.changes == ALL_CHANGES


@pytest.mark.parametrize(
    ("query", "answer", "on", "started", "message"),
    [
        ("lift", FAILS, None, CP01, "failed on rke-cp01"),
        ("signal", "SIGINT", None, CP01, "interrupted by SIGINT"),
        ("marker", None, 1, CP01, "may have started empty"),
        ("marker", marker("new"), 1, CP01, "was recreated"),
        ("marker", MARKERS[2], 2, CP01, "was not restored"),
        ("members", build_members(*CPS), None, CP01, "etcd has 3 members"),
        ("members", build_members(CP01, suffix="0" * 8), None, CP01, "still has its old name"),
        ("identity", "ca:2", None, CP01, "a different cluster"),
        ("vip", PROBLEM, None, CP01, "something is wrong"),
        ("api", PROBLEM, None, CP01, "something is wrong"),
        ("file", CORRUPT, BASTION, CP01, "is corrupt"),
        ("file", None, CP01, CP02, "does not exist"),
        ("lift", FAILS, None, CP02, "failed on rke-cp02"),
        ("members", build_members(CP01), None, CP02, "1 of 1 etcd members vote"),
        ("members", build_members(CP01, CP02), None, CP03, "2 of 2 etcd members vote"),
        ("members", build_members(*CPS, suffix="0" * 8), None, CP03, "kept their names"),
        ("vip", PROBLEM, None, CP03, "something is wrong"),
        ("api", PROBLEM, None, CP03, "something is wrong"),
        ("services", WITHOUT_KEEPALIVED, CP02, CP03, "keepalived.service is"),
        ("kube-proxy", PROBLEM, CP02, CP03, f"{CP02} did not return"),
        *(("pods", PROBLEM, host, CP03, "something is wrong") for host in CPS),
        *(("services", services(LoadState="masked"), host, CP03, "masked") for host in CPS),
    ],
)
def test_a_problem_after_the_reset_starts_no_further_server(
    servers, *, query, answer, on, started, message
):
    servers.override(query, answer, on=on, after=f"lift {started}")
    error_type = InconclusiveError if query in {"lift", "signal"} else CheckFailedError
    assert_frozen(servers, error_type, message, list_changes_up_to(f"lift {started}"))


def test_no_server_has_to_hold_the_address_of_a_load_balancer(servers):
    cluster = servers.context.cluster
    servers.context.cluster = replace(cluster, parts=cluster.parts - {Part.KEEPALIVED})
    servers.override("vip", ("no server holds the VIP",))
    run_drill(servers)
    assert servers.changes == ALL_CHANGES


def test_the_latch_and_the_first_server_s_mark_stay_until_the_other_guards_are_gone(servers):
    servers.override("end", FAILS, on=CP02)
    with pytest.raises(InconclusiveError, match="remove the guard"):
        run_drill(servers)
    assert servers.changes == [*list_changes_up_to(f"end {CP02}"), f"end {CP02}"]


def test_the_latch_stays_while_a_unit_of_the_drill_is_left(servers):
    step = replace(DEAD_UNIT, name=f"rke2-drill-{servers.context.run}-F6-3-1.service")
    servers.override("leftovers", (step,), after=f"end {CP01}")
    with pytest.raises(CheckFailedError, match="still exists"):
        run_drill(servers)
    assert servers.changes == list_changes_up_to(f"end {CP01}")


def test_a_signal_does_not_interrupt_the_removal_of_the_guards(servers):
    name = f"rke2-drill-{servers.context.run}-F6-3-1.service"
    running_step = replace(DEAD_UNIT, name=name, active="activating")
    servers.set_limits(server_stop=60.0)
    servers.override("leftovers", (running_step,), after=f"end {CP03}", times=1)
    servers.override("signal", "SIGINT", after=f"end {CP03}")
    run_drill(servers)
    assert servers.changes == ALL_CHANGES


def test_a_signal_does_not_interrupt_the_undo(servers):
    servers.set_limits(api_port_open=60.0)
    servers.override("signal", "SIGINT", after=LATCH)
    servers.override("health", PROBLEM, after=LATCH, times=1)
    with pytest.raises(StopRequestedError):
        run_drill(servers)
    assert servers.changes == [*list_changes_up_to(LATCH), *START_ALL, *REMOVE_GUARDS, UNLATCH]


@pytest.mark.parametrize(("limit", "host"), [("api_port_open", CP01), ("peer_rejoin", CP03)])
def test_each_server_gets_the_time_that_its_start_may_take(servers, limit, host):
    servers.set_limits(**{limit: 60.0})
    servers.override("api", PROBLEM, after=f"lift {host}", times=1)
    run_drill(servers)
    assert servers.changes == ALL_CHANGES


@pytest.mark.parametrize(
    ("query", "answer", "message"),
    [("guard", True, "start guard"), ("endangered", ("/data",), "delete RKE2's data")],
)
def test_a_guard_or_an_unsafe_killall_on_one_server_stops_none(servers, query, answer, message):
    servers.override(query, answer, on=CP03)
    with pytest.raises(DrillRefusedError, match=f"{CP03}.*{message}"):
        run_drill(servers)
    assert servers.changes == [LOCK]


def test_a_log_file_would_hide_the_success_of_the_reset(servers):
    servers.override("configuration", build_configuration(log=("/var/log/rke2.log",)))
    with pytest.raises(CheckFailedError, match="sets `log`"):
        run_drill(servers)
    assert servers.changes == [LOCK]


def test_a_failed_killall_gives_its_reason(servers):
    servers.override("killall", FAILS)
    servers.override("step error", Reply("it timed out while unmounting /pods/b\n"))
    with pytest.raises(InconclusiveError, match="while unmounting /pods/b"):
        run_drill(servers)


@pytest.mark.parametrize("error", ["permission denied", "expected sha256 [", "something new"])
def test_a_failed_reset_names_the_place_to_which_its_caller_moved_the_database(error):
    reason = evaluate_reset(build_reset_run(1, error), "/db/etcd-before-1").reason
    assert "the old database is in /db/etcd-before-1" in reason
    assert "not touched" not in reason
