"""Whatever a user's drill does and wherever it is killed, no other drill starts on its changes.

The session's hooks, the drill engine, `host`, the client and the log's state are the real ones.
"""

import json
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from random import Random
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from rke2_acceptance.api import (
    CommandDrill,
    HostCommand,
    KubeChange,
    Observer,
    Step,
    query,
    run_drill,
)
from rke2_acceptance.cluster.transport.host import ClusterHost
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.drills.recovery import UndoFailedError
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.session.changes import drills
from rke2_acceptance.session.leftovers import unfinished_drills
from rke2_acceptance.session.outcomes import GateAttempt, NotRunError
from rke2_acceptance.session.own_gates import running
from rke2_acceptance.session.run_state import RunState
from selftests.components.world import Reply, build_result
from selftests.drills.refusals.harness import PASSING_CHECKS, TARGET, Hosts, Monitor
from selftests.records.applylog.log_builder import LogBuilder

KEY = "shop.1"
GATE = Mock(id=KEY, attested=False, code_digest="")
OWN_CHANGES = ("run", "check_output", "file.run", "client", "kube", "step")
CHANGES_BY_READING = ("read_stdout", "retried read_stdout", "retried client", "own query")
FAULTS = ("drill", "failing drill", "failing undo", "ignored undo")


class Killed(BaseException):
    """The process is dead, so nothing that it still tries has any effect."""


@dataclass
class Site(Hosts):
    """A cluster that knows what has been changed on it, and a process that dies at some moment."""

    latch: str | None = None
    changed: set = field(default_factory=set)
    has_broken_undo: bool = False
    events_until_kill: int | None = None
    event_count: int = 0

    def tick(self):
        self.event_count += 1
        if self.events_until_kill is not None:
            self.events_until_kill -= 1
            if self.events_until_kill < 0:
                raise Killed

    def answer(self, request):
        self.tick()
        result = self._apply(request)
        self.tick()
        return result

    def _apply(self, request):
        if isinstance(request, KubeChange):
            self.changed.add("own")
            return build_result(HostCommand(TARGET, "", 1), Reply())
        command = request.command
        if command.endswith("/latch"):
            return build_result(request, self._use_latch(request))
        if command.endswith("/lock/owner") and command.startswith("cat "):
            return build_result(request, Reply(json.dumps({"run": "me"})))
        if "probe" in command or command.startswith("command -v"):
            return build_result(request, Reply(rc=int("fault" in self.changed)))
        if "own-change" in command:
            self.changed.add("own")
            return build_result(request, Reply())
        if command.endswith("-c stop-shop"):
            self.changed.add("fault")
        elif command.endswith("-c start-shop") and not self.has_broken_undo:
            self.changed.discard("fault")
        return self._answer(request)

    def _use_latch(self, request):
        if request.command.startswith("cat "):
            return Reply(self.latch or "")
        self.latch = request.stdin.decode() if request.stdin else None
        self.flags = (self.flags - {"latch"}) | ({"latch"} if self.latch else set())
        return Reply()


class Client(RemoteClient):
    def __init__(self, site):
        super().__init__(site.cluster, Mock())
        self.site = site

    def _send_in_parallel(self, requests, *, show_progress=False):
        return [(request, self.site.answer(request)) for request in requests]


class Ledger:
    run = "me"
    folder = None

    def __init__(self, site):
        self.site = site
        self.story = LogBuilder()
        self.state = LogState()

    def append(self, kind, **fields):
        self.site.tick()
        self.state.add_line(self.story.add(kind, **json.loads(json.dumps(fields))).lines[-1])

    def read(self):
        return self.state


class ShopDrill(CommandDrill):
    findings = ()

    def check_during_fault(self):
        return self.findings

    def confirm_fault(self):
        return super().confirm_fault()


class Shop(Observer):
    @query
    def close(self):
        return (yield self.command_on(TARGET, "own-change"))


def start_run(site, ledger):
    run = RunState(site.cluster, ledger, [(GATE, None, KEY)], "Bea", live=Mock())
    run.client = Client(site)
    signals = SimpleNamespace(received_signal=None)
    run.drills = drills.DrillManager(run, signals, "Ana", frozenset({KEY}), 3600.0, tuple)
    run.drills._authorization = site.build_context().authorization
    return run


def act(action, run, context):
    """Do one thing as a user's test would."""
    site = run.client.site
    host = ClusterHost(run.client, TARGET)
    node = site.cluster.node(TARGET)
    if action in FAULTS:
        site.has_broken_undo = action.endswith("undo")
        commands = {"fault_command": "stop-shop", "undo_command": "start-shop", "probe": "probe"}
        drill = ShopDrill(context, node, **commands, timeout=0)
        drill.findings = ("the shop is down",) if action == "failing drill" else ()
        with suppress(*([UndoFailedError] if action == "ignored undo" else [])):
            run_drill(drill, Monitor())
        return
    if action == "ignored inconclusive drill":
        commands = {"fault_command": "true", "undo_command": "start-shop", "probe": "probe"}
        with suppress(InconclusiveError):
            run_drill(ShopDrill(context, node, **commands, timeout=0), Monitor())
        return
    change = HostCommand(TARGET, "own-change", 1)
    {
        "query": lambda: host.exists("shop"),
        "read": lambda: context.units.leftovers.refresh(node),
        "read_stdout": lambda: context.read_stdout(change),
        "retried read_stdout": lambda: context.retry_once(partial(context.read_stdout, change)),
        "retried client": lambda: context.retry_once(partial(run.client.refresh, [change])),
        "own query": lambda: Shop(site.cluster, run.client).close(),
        "run": lambda: host.run("own-change"),
        "check_output": lambda: host.check_output("own-change"),
        "file.run": lambda: host.file("/etc").run("own-change"),
        "retried query": lambda: context.retry_once(partial(host.exists, "shop")),
        "retried run": lambda: context.retry_once(partial(host.run, "own-change")),
        "client": lambda: run.client.refresh([change]),
        "kube": lambda: run.client.send_uncached(KubeChange("PATCH", "/api/v1/nodes/a", 1)),
        "step": lambda: context.change(Step("change", node, "own-change", 1)),
    }[action]()


def attempt_drill(run, actions, ending, *, has_context):
    """Take a drill through the session's hooks, and return its verdict."""
    item = SimpleNamespace(stash=pytest.Stash(), run=run, has_context=has_context)
    item.session, item.config = SimpleNamespace(items=[item]), SimpleNamespace(stash=pytest.Stash())
    run.drills.require_no_latch(KEY)
    attempt = GateAttempt(GATE, None, KEY, datetime.now(UTC), drill_admitted=True)
    run.current = attempt
    running.pytest_runtest_setup(item)
    context = run.drills.create_context(KEY) if has_context else None
    try:
        call_hook = running.pytest_runtest_call(item)
        next(call_hook)
        for action in actions:
            act(action, run, context)
        if ending == "skip":
            pytest.skip("there is no shop")
        assert ending == "pass"
        next(call_hook, None)
    except (Exception, pytest.skip.Exception) as error:
        attempt.errors["call"] = error
    else:
        # A test that passes has reverted its own changes, which the suite cannot verify.
        run.client.site.changed.discard("own")
    run.verdicts[KEY] = Verdict.UNKNOWN if attempt.errors else Verdict.PASS
    running.finish_drill(item, run)
    run.write_log(LineKind.RUN_END)
    return run.verdicts[KEY]


def is_other_drill_blocked(site, ledger):
    """Start a later run on healthy servers, and return whether it refuses another drill."""
    run = start_run(site, ledger)
    unfinished_drills.recover_unfinished_drills(run)
    try:
        run.drills.require_no_latch("other.1")
    except NotRunError:
        return True
    return False


@pytest.fixture(autouse=True)
def _session(monkeypatch):
    monkeypatch.setattr(running, "get_run", lambda item: getattr(item, "run", None))
    monkeypatch.setattr(running, "get_logged_key", lambda _item: KEY)
    monkeypatch.setattr(running, "uses_suite_fixture", lambda item, _name: item.has_context)
    monkeypatch.setattr(running.inspection, "require_body", Mock())
    monkeypatch.setattr(drills, "DRILL_HEALTH_CHECKS", PASSING_CHECKS)
    monkeypatch.setattr(drills.ServerGuard, "measure_before_test", Mock())
    monkeypatch.setattr(drills, "DrillProgress", Mock())
    monkeypatch.setattr(unfinished_drills, "find_running_drills", lambda *_: [])
    monkeypatch.setattr(unfinished_drills, "may_be_running", lambda *_: False)
    monkeypatch.setattr(unfinished_drills, "inspect_cluster_after_drill", lambda *_, **__: ([], []))


def test_no_other_drill_starts_while_a_change_may_remain_and_a_pass_leaves_no_alarm():
    outcomes = Counter()
    for seed in range(80):
        random = Random(seed)
        has_context = random.random() < 0.75
        choices = ("query", *OWN_CHANGES[:-1])
        if has_context:
            choices = ("query", "read", *OWN_CHANGES, *FAULTS, *["drill"] * 6)
        actions = random.choices(choices, k=random.randint(0, 3))
        site = Site()
        ledger = Ledger(site)
        for _ in range(2):
            # A repeat may skip or fail before it has got as far as the first attempt.
            ending = random.choice(["pass", "pass", "fail", "skip"])
            done = actions if ending == "pass" else actions[: random.randint(0, len(actions))]
            site.events_until_kill = random.choice([None, random.randrange(20 + 50 * len(done))])
            try:
                run = start_run(site, ledger)
                outcome = attempt_drill(run, done, ending, has_context=has_context)
            except (Killed, NotRunError) as error:
                outcome = type(error).__name__
            site.events_until_kill = None
            site.flags.discard("lock")
            site.units.clear()

            case = f"seed {seed}: {done}, then {ending}, is {outcome} and leaves {site.changed}"
            for log in (ledger, Ledger(site)):
                is_blocked = is_other_drill_blocked(site, log)
                assert is_blocked or not site.changed, case
                assert not (is_blocked and outcome is Verdict.PASS), case
            assert ledger.state.open_undos or not site.changed, case
            outcomes[outcome, bool(site.changed), is_blocked] += 1
    expected = [("Killed", True, True), (Verdict.UNKNOWN, True, True)]
    expected += [(Verdict.UNKNOWN, False, False), (Verdict.PASS, False, False)]
    assert all(outcomes[kind] >= 5 for kind in expected), outcomes


@pytest.mark.parametrize(
    ("actions", "ending", "has_context", "verdict", "has_alarm"),
    [
        (["query"], "skip", False, "UNKNOWN", False),
        (["query"], "fail", False, "UNKNOWN", True),
        (["query", "read", "drill", "failing drill"], "pass", True, "UNKNOWN", False),
        (["query"], "pass", True, "UNKNOWN", False),
        (["run"], "pass", True, "PASS", False),
        (["step"], "pass", True, "PASS", False),
        (["ignored undo"], "pass", True, "UNKNOWN", True),
        (["ignored inconclusive drill"], "pass", True, "UNKNOWN", False),
        (["ignored inconclusive drill", "drill"], "pass", True, "PASS", False),
        (["retried query"], "skip", True, "UNKNOWN", False),
        (["retried run"], "skip", True, "UNKNOWN", True),
        *(([change, "drill"], "skip", True, "UNKNOWN", True) for change in OWN_CHANGES),
        *(([change, "drill"], "skip", True, "UNKNOWN", True) for change in CHANGES_BY_READING),
        (["read_stdout"], "pass", True, "UNKNOWN", True),
        (["read_stdout", "drill"], "pass", True, "PASS", False),
    ],
)
def test_only_evidence_ends_the_alarm(actions, ending, has_context, verdict, has_alarm):
    site = Site()
    ledger = Ledger(site)
    run = start_run(site, ledger)
    assert attempt_drill(run, actions, ending, has_context=has_context) == verdict
    assert bool(ledger.state.open_undos) is has_alarm
    assert bool(site.latch) is has_alarm


@pytest.mark.parametrize(
    ("action", "description"),
    [
        ("run", f"a command to {TARGET}"),
        ("kube", "PATCH /api/v1/nodes/a"),
        ("step", "a step of its own"),
    ],
)
def test_a_note_names_what_keeps_the_alarm_open_after_the_undo(action, description):
    site = Site()
    run = start_run(site, Ledger(site))
    attempt_drill(run, [action, "failing drill"], "pass", has_context=True)
    assert run.notes[-1].startswith(f"{KEY} sent {description}, which may have changed")


@pytest.mark.parametrize("is_colleague", [False, True])
def test_a_repeat_that_skips_does_not_end_the_earlier_alarm(is_colleague):
    site = Site()
    ledger = Ledger(site)
    attempt_drill(start_run(site, ledger), ["run"], "fail", has_context=False)
    if is_colleague:
        ledger = Ledger(site)
    else:
        site.flags.remove("latch")
    attempt_drill(start_run(site, ledger), [], "skip", has_context=False)
    assert site.latch
    assert ledger.state.open_undos


def test_no_second_fault_begins_after_an_undo_has_failed():
    site = Site()
    run = start_run(site, Ledger(site))
    attempt_drill(run, ["ignored undo", "drill"], "pass", has_context=True)
    assert "an earlier fault of this test was not undone" in str(run.current.errors["call"])


def test_a_failed_timer_is_reported_until_its_unit_is_removed():
    site = Site()
    ledger = Ledger(site)
    attempt_drill(start_run(site, ledger), ["failing undo"], "pass", has_context=True)
    unit = "rke2-undo-me-shop-1.service"
    site.units = {(TARGET, unit): ("loaded", "failed", "failed")}
    assert is_other_drill_blocked(site, ledger)
    observed, _, repair = ledger.state.undo_tracker.failed_timers[KEY]
    assert observed.startswith(f"the timer's undo failed on {TARGET}")
    assert repair.endswith(f"on {TARGET}: sudo systemctl reset-failed {unit}")

    site.units.clear()
    assert is_other_drill_blocked(site, ledger)
    assert ledger.state.undo_tracker.failed_timers[KEY] == []


def test_a_plain_drill_does_not_start_after_its_authorization_has_expired(monkeypatch):
    site = Site()
    ledger = Ledger(site)
    run = start_run(site, ledger)

    def answer_too_late(*_arguments):
        run.drills._authorization = replace(run.drills._authorization, window=0)
        return ()

    checks = replace(PASSING_CHECKS, check_no_restore_guard=answer_too_late)
    monkeypatch.setattr(drills, "DRILL_HEALTH_CHECKS", checks)
    with pytest.raises(pytest.skip.Exception, match="expired"):
        attempt_drill(run, ["run"], "fail", has_context=False)
    assert run.current.not_run.verdict is Verdict.BLOCKED
    assert not site.changed
    assert not is_other_drill_blocked(site, ledger)


@pytest.mark.parametrize("is_guarded", [False, True])
def test_a_plain_drill_is_blocked_by_a_guard_but_not_by_a_silent_server(monkeypatch, is_guarded):
    results = [InconclusiveError("no response"), (), ("it has a guard",) if is_guarded else ()]
    checks = replace(PASSING_CHECKS, check_no_restore_guard=Mock(side_effect=results))
    monkeypatch.setattr(drills, "DRILL_HEALTH_CHECKS", checks)
    site = Site()
    run = start_run(site, Ledger(site))
    with suppress(pytest.skip.Exception):
        attempt_drill(run, ["run"], "fail", has_context=False)
    assert bool(site.changed) is not is_guarded
    assert bool(site.latch) is not is_guarded
    assert "rke-cp01 was not checked for an open restore: no response" in run.notes
