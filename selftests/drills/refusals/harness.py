"""Fake hosts on which the real drill engine runs in process, and a minimal drill.

The hosts keep the state of their transient units and cache replies as the real client does, so a
test also fails if a decision is based on an outdated reply. Every wait takes one sample, unless the
test raises its limit.
"""

import json
import re
import shlex
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from fnmatch import fnmatchcase
from functools import cache
from unittest.mock import patch

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.drills.context import DrillContext
from rke2_acceptance.drills.health import HealthChecks
from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.drills.run_drill import Drill, run_drill
from rke2_acceptance.drills.step import Step
from rke2_acceptance.drills.undo import NoUndo
from rke2_acceptance.operations.disruption import assessment
from rke2_acceptance.operations.disruption.model import Question
from rke2_acceptance.session.changes import health
from selftests.components.texts import unit
from selftests.components.world import Reply, World, build_result, wetopi
from selftests.drills.test_drill_units import shown
from selftests.drills.test_outages import measured

TARGET = "rke-cp02"
BOOT_ID = "11111111-2222-4333-8444-555555555555"
STOP = "systemctl stop example.service"
START = "systemctl start example.service"
TIMER = "rke2-undo-me-X-1.timer"
UNDO_SERVICE = "rke2-undo-me-X-1.service"
FIRST_STEP_UNIT = "rke2-drill-me-X-1-1.service"

NO_RESPONSE = Reply(silent="no response")
FAILURE = Reply(stderr="it did not work", rc=1)


def ask_only(*questions):
    """Return the session's `check_disruption`, for hosts that can answer only these questions."""

    def check(context, nodes, kind):
        policies = {
            caller: {question: policy[question] for question in questions}
            for caller, policy in assessment.POLICIES.items()
        }
        # These hosts have RKE2's default paths, and no cache from which to discard a result.
        with (
            patch.object(assessment, "POLICIES", policies),
            patch.object(assessment, "PathLookupClient", lambda *_: context.client),
        ):
            return health.DRILL_HEALTH_CHECKS.check_disruption(context, nodes, kind)

    return check


PASSING_CHECKS = HealthChecks(
    check_health=lambda *_: (),
    check_no_restore_guard=lambda *_: (),
    check_killall=lambda *_: (),
    check_disruption=ask_only(Question.WAY_IN),
    read_states=lambda *_: {},
    read_service_states=lambda *_: {},
)

WAITING = ("loaded", "active", "waiting")
ELAPSED = ("loaded", "active", "elapsed")
RUNNING = ("loaded", "activating", "start")
FINISHED = ("loaded", "active", "exited")
FAILED = ("loaded", "failed", "failed")
_ABSENT = ("not-found", "inactive", "dead")

_WAIT_LIMITS = (
    *("command", "kubectl", "server_stop", "vip_failover", "outage_watch", "peer_rejoin"),
    *("drain", "replicas_back", "reboot", "reboot_residue", "ready_holds", "argocd_self_heal"),
    "outage_lease",
)


@cache
def runbook_cluster():
    """Return the runbook's cluster with limits under which no wait takes any time."""
    limits = replace(wetopi().limits, vip_poll=0.001, **dict.fromkeys(_WAIT_LIMITS, 0.0))
    return replace(wetopi(), limits=limits)


def other_cluster(*, without=(), adding=()):
    """Return the same nodes as a cluster that does not follow the runbook."""
    cluster = runbook_cluster()
    return replace(cluster, parts=cluster.parts - {Part.RUNBOOK_SITE, *without} | {*adding})


def with_limits(cluster, **limits):
    return replace(cluster, limits=replace(cluster.limits, **limits))


@dataclass
class _Interception:
    text: str
    reply: Reply
    times: float
    host: str | None
    is_executed: bool


@dataclass
class Hosts(World):
    """Hosts with systemd and the drills' flag files.

    Attributes:
        flags: The names of the flag files on the admin host.
        units: The load state, active state and sub-state of each (host, transient unit).
        events: The changes and the log lines, in order. Log lines start with `log `.
        effects: Functions to call when the event with that name first happens.
        unlogged: The titles of the steps that cannot be written to the apply log.
        signal: The name of the signal that the run has received.
    """

    cluster: object = field(default_factory=runbook_cluster)
    flags: set = field(default_factory=set)
    units: dict = field(default_factory=dict)
    events: list = field(default_factory=list)
    effects: dict = field(default_factory=dict)
    unlogged: set = field(default_factory=set)
    notes: list = field(default_factory=list)
    facts: dict = field(default_factory=dict)
    signal: str | None = None
    _interceptions: list = field(default_factory=list)

    @property
    def changes(self):
        """Return what was changed on the hosts, apart from taking the lock."""
        return [event for event in self.events if event != "lock" and not event.startswith("log ")]

    def intercept(self, text, reply, *, times=float("inf"), host=None, is_executed=False):
        """Give this reply to commands that contain the text, with or without executing them."""
        self._interceptions.append(_Interception(text, reply, times, host, is_executed))

    def add_event(self, event):
        self.events.append(event)
        if effect := self.effects.pop(event, None):
            effect()

    def log(self, title, /, **fields):
        if title in self.unlogged:
            return False
        self.add_event(f"log {title}: {fields['state']}")
        return True

    def build_context(self, *, window=3600.0, checks=None):
        authorization = Authorization(
            "Ana", frozenset({"X.1"}), datetime.now(UTC), window, "id", "operator"
        )
        return DrillContext(
            cluster=self.cluster,
            run="me",
            gate="X.1",
            client=self,
            clear_cache=self.forget,
            locks=DrillLocks(self.cluster, self, {"run": "me"}),
            authorization=authorization,
            log=self.log,
            get_pending_signal=lambda: self.signal,
            show_progress=lambda _text: None,
            record_deviation=self.notes.append,
            add_note=self.notes.append,
            record_fact=self.facts.__setitem__,
            checks=checks or PASSING_CHECKS,
        )

    def _answer(self, request):
        if not isinstance(request, HostCommand):
            return self._answer_other(request)
        self.sent.append(request)
        for rule in self._interceptions:
            if rule.times and rule.text in request.command and rule.host in {None, request.host}:
                rule.times -= 1
                if rule.is_executed:
                    self._execute(request.host, request.command)
                return build_result(request, rule.reply)
        reply = self._execute(request.host, request.command)
        return build_result(request, reply) if reply else self._answer_other(request)

    def _answer_other(self, request):
        """Answer a request that is not about systemd, the flags or the machine's identity."""
        if isinstance(request, HostCommand) and "keepalived.service rke2" in request.command:
            text = f"{unit('keepalived.service')}\n{unit('rke2-server.service')}"
            return build_result(request, Reply(text))
        return super()._answer(request)

    def _execute(self, host, command):
        if ".rke2-acceptance" in command:
            return self._use_flags(command)
        if "rke2-undo-" in command or "rke2-drill-" in command:
            return self._use_systemd(host, command)
        identity = {
            "hostname": host,
            "cat /etc/machine-id": "a" * 32,
            "cat /proc/sys/kernel/random/boot_id": BOOT_ID,
        }
        is_scripted = (host, command) in self.replies
        return Reply(identity[command]) if command in identity and not is_scripted else None

    def _use_flags(self, command):
        if command.startswith("ls "):
            return Reply("\n".join(self.flags))
        if command.startswith("cat "):
            return Reply(json.dumps({"run": "another"}))
        flag = "latch" if command.endswith("/latch") else "lock"
        if flag == "lock" and flag in self.flags:
            return Reply(stderr="mkdir: File exists", rc=1)
        self.flags.add(flag)
        self.add_event(flag)
        return Reply()

    def _use_systemd(self, host, command):
        if "journalctl" in command:
            return None
        if started := re.search(r"--unit=(\S+) .*? -- (.*)", command):
            is_timer = "--on-active" in command
            name = f"{started[1]}.{'timer' if is_timer else 'service'}"
            self.units[host, name] = WAITING if is_timer else FINISHED
            argv = started[2]
            if argv.endswith(f"/{started[1]}.sh"):
                # The file's text is the argument after `sudo -n sh -c STORE sh`.
                argv = shlex.split(command)[6].split("; ", 1)[-1]
            self.add_event("arm" if is_timer else argv.splitlines()[0])
            return Reply()
        words = command.removeprefix("sudo -n ").replace("'", "").split()
        states = {name: state for (owner, name), state in self.units.items() if owner == host}
        if words[1] == "list-units":
            return Reply("".join(f"{name} {' '.join(states[name])}\n" for name in states))
        if words[1] == "show":
            return Reply("\n".join(shown(name, *states.get(name, _ABSENT)) for name in words[4:]))
        for name, state in states.items():
            # As in systemd, `stop` leaves a failed unit, and `reset-failed` removes only those.
            if fnmatchcase(name, words[2]) and (state == FAILED) == (words[1] == "reset-failed"):
                del self.units[host, name]
                if name.endswith(".timer"):
                    self.add_event("disarm")
                elif state == RUNNING:
                    self.add_event("abort the step")
        return Reply()


@dataclass
class Monitor:
    """An availability monitor with fixed samples: `.` is a success and `x` a refusal."""

    samples: str = "...."
    baseline_error: Exception | None = None

    @contextmanager
    def sampling(self):
        yield self

    def require_stable_baseline(self, _seconds):
        if self.baseline_error:
            raise self.baseline_error

    def mark(self, _name):
        return 0.0

    def record(self, _name, _value):
        pass

    def sample_until_gap_ends(self, _allowed_gaps):
        pass

    def stop_and_measure(self):
        return measured(self.samples)


class StopService(Drill):
    """A drill that stops an unimportant service on the target, and finds nothing wrong."""

    def __init__(self, context):
        super().__init__(context)
        self.node = context.cluster.node(TARGET)
        self.steps = [Step("stop it", self.node, STOP, 1.0)]
        self.undo_after = 0.0

    def prepare(self):
        return self.node

    def undo(self):
        return self.undo_by_starting("example.service", self.node, self.undo_after)

    def fault_steps(self):
        return self.steps

    def confirm_fault(self):
        return "it is stopped"

    def check_during_fault(self):
        return ()

    def recovery_steps(self):
        return [Step("start it", self.node, START, 1.0)]

    def wait_for_recovery(self):
        self.context.client.add_event("log waited")

    def allowances(self, fault, recovery):
        return ()


class StopServiceWithoutUndo(StopService):
    def undo(self):
        return NoUndo("it restarts by itself", 0.0)


def run(drill, monitor=None):
    run_drill(drill, monitor or Monitor())


def raising(error):
    """Return a function that raises the error."""

    def raise_error(*_arguments):
        raise error

    return raise_error
