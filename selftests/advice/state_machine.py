"""The steps that can happen to a cluster and its log, and what must be true after them.

A step is a tuple with the name of a method of `StateMachine` and its arguments, so a sequence that
has failed can be pasted into a test.
"""

import html
import io
import pickle
import random
import re
from contextlib import suppress
from functools import cache
from unittest import mock

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import GATES, Phase, get_gate
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state import checkpoint
from rke2_acceptance.records.applylog.state.done_progress import (
    CriterionState,
    compute_done_progress,
)
from rke2_acceptance.records.applylog.state.gate_status import StatusEvaluator, list_gate_statuses
from rke2_acceptance.records.report import console, run_summary
from rke2_acceptance.records.report.pages import templating
from rke2_acceptance.records.report.pages.render import RunHistory, render_log_page
from rke2_acceptance.records.standing import advice
from rke2_acceptance.records.standing.approvals import serialize_standing
from rke2_acceptance.records.standing.decision import compute_standing
from rke2_acceptance.records.standing.remaining import list_remaining_steps
from selftests.advice import restores, rolls, signed_page
from selftests.advice.commands import Command, commands_in
from selftests.advice.simulation import ALL_WORKERS, START, Session, World
from selftests.records.applylog.log_builder import build_log_state

STEPS = 30
MAX_ADVISED_COMMANDS = 80
STARTS = ("new", "before F6", "after F6", "done", "running", "adopted", "without the runbook")
DRILL_OUTCOMES = (
    None,
    "fails",
    "is refused",
    "meets an obstacle",
    "is killed",
    "is not undone",
    "is cancelled",
    "is interrupted",
)
UNMEASURED_ROWS = ("reproducible", "performance", "dsr", "rollback")
ADOPTIONS = (
    "'--adopt=b,c,f6,e,d=Ada: the operations log'",
    "'--adopt=b,c,e,d,d2=Ada: the operations log' '--adopt=f6=not done: Ada, no time'",
    "'--adopt=c=not done: Ada, no time'",
    "'--adopt=w=not done: Ada, no time'",
    "'--adopt=w,g=Ada: the operations log'",
)


class StateMachine:
    """Applies steps to a simulated cluster. Each run asserts that no forbidden drill starts."""

    def __init__(self, world):
        self.world = world

    @property
    def log(self):
        return self.world.ledger.log

    def read_status(self):
        return "\n".join(console.format_status_lines(self.log, self.world.ledger.now))

    def read_next_step(self):
        """Return what `status` prints after `next:`, or None if it has no such line."""
        last_line = self.read_status().rpartition("\n")[2]
        return last_line.removeprefix("next: ") if last_line.startswith("next: ") else None

    def run(self, arguments, outcomes=None):
        """Run a command of the operator's own choice, which the suite may refuse."""
        session = Session(self.world, Command.parse(arguments), outcomes)
        with suppress(pytest.UsageError):
            session.execute()
        return session.run

    def check(self, gate_id, outcome=None):
        gate = get_gate(gate_id)
        selection = f"--gate={gate_id}" if gate.verdict_reusable else f"-m {gate.phase.marker}"
        self.run(selection, {gate_id: outcome})

    def drill(self, gate_id, outcome=None):
        is_restore_test = get_gate(gate_id).phase is Phase.F6
        selection = "-m destructive" if is_restore_test else f"--gate={gate_id}"
        self.run(f"{selection} --authorize=Grace", {gate_id: outcome})

    def follow_advice(self):
        """Take the step that `status` prints, and return whether there was one."""
        step = self.read_next_step() or ""
        if " restore status" in step and self.world.restore:
            self._finish_restore()
        for command in commands_in(step):
            Session(self.world, command).execute()
        return bool(step)

    def accept(self):
        for record in advice.list_open_problems(list_gate_statuses(self.log), self.log)[-1:]:
            reason = f"it is known since line {len(self.world.ledger.lines)}."
            self.run(f"'--accept={record.gate}: {reason}' --operator=Ada")

    def withdraw_acceptance(self, choice):
        """Withdraw an acceptance, which must give back its failure and change no other verdict."""
        before = self._get_verdicts()
        valid = self.log.historical.records
        accepted = [key for key in before if before[key] is Verdict.ACCEPTED and key in valid]
        for key in (accepted * (choice + 1))[choice : choice + 1]:
            assert self.run(f"'--accept={key}: not done: a mistake' --operator=Grace"), "refused"
            after = self._get_verdicts()
            # If only a lost connection was accepted, the verdict before it counts again.
            status = self.get_status(key)
            verdict = (status.unreached or status.record).verdict
            assert verdict in {Verdict.FAIL, Verdict.UNKNOWN}, f"{key} is still accepted"
            assert after == before | {key: after[key]}, "a withdrawal has changed another verdict"

    def accept_failure(self, gate_id):
        self.check(gate_id, "fails")
        self.accept()

    def note(self):
        before = format_views(self.log, self.world.ledger.now)
        ledger = self.world.ledger
        ledger.append(LineKind.NOTE, name="Ada", text=f"note of line {len(ledger.lines)}.")
        assert format_views(self.log, ledger.now)[1] == before[1], "a note has changed a row"

    def attest_row(self, row, withdraws=False):
        self.world.ledger.append(
            LineKind.NOTE, name="Ada", text="shown", row=row, withdraws=withdraws
        )

    def approve(self):
        standing = compute_standing(self.log)
        ledger = self.world.ledger
        text = f"approval of line {len(ledger.lines)}."
        fields = {"name": "Lead", "text": text, "approves": serialize_standing(standing, self.log)}
        ledger.append(LineKind.NOTE, **fields)
        self.world.approved = {row.claim: row.label for row in standing.rows}
        assert "changed since: " not in format_views(self.log, ledger.now)[1], "it has changed"

    def get_status(self, key):
        return next(status for status in list_gate_statuses(self.log) if status.key == key)

    def _get_verdicts(self):
        statuses = list_gate_statuses(self.log)
        return {status.key: status.record and status.record.verdict for status in statuses}

    def adopt(self, arguments):
        self.run(arguments)

    def correct_adoption(self):
        """Repeat the last adoption with another reference."""
        if arguments := self.world.last_adoption:
            self.run(arguments.replace("operations log", "change record"))

    def withdraw(self, choice, is_reachable=True):
        """Withdraw the attestation of a gate, given by its id or its index among the attested."""
        before = list_gate_statuses(self.log)
        attested = [
            status.gate.id
            for status in before
            if status.record and status.record.verdict is Verdict.ATTESTED
        ] or ["0.3"]
        gate_id = choice if isinstance(choice, str) else attested[choice % len(attested)]
        cluster_state = self._get_logged_cluster_state()
        self.world.is_reachable = is_reachable
        run = self.run(f"--gate={gate_id} '--attest={gate_id}=not done: a mistake' --operator=Ada")
        self.world.is_reachable = True
        # Like any run, this one may be the first to notice a restore or new workers.
        if self._get_logged_cluster_state() == cluster_state:
            _assert_only_attestation_is_lost(before, self.log, gate_id, was_run=run is not None)

    def _get_logged_cluster_state(self):
        current = self.log.current
        return current.identity, current.manual_restore_line, current.has_workers

    def add_worker(self):
        self.world.worker_count = min(self.world.worker_count + 1, ALL_WORKERS)
        self.check("C.2")

    def join_workers_early(self):
        self.world.has_workers |= not self.world.is_frozen
        self.check("C.2")

    def replace_server(self, index):
        server = self.world.cluster.control_planes[index]
        if not self.world.is_frozen:
            self.world.rename_members([server])
            self.world.created[server.name] = self.world.ledger.now
            self.check("C.2")

    def upgrade(self, end="completed"):
        if self._add_roll("upgrade", self._list_joined_nodes(), end):
            self.world.upgraded = len(self.world.ledger.lines)

    def replace_with_roll(self, index):
        nodes = self._list_joined_nodes()
        node = nodes[index % len(nodes)]
        if self._add_roll("replace", [node], "completed"):
            self.world.replaced[node.name] = len(self.world.ledger.lines)
            self.world.rename_members({node}.intersection(self.world.cluster.control_planes))
            self.world.created[node.name] = self.world.ledger.now

    def _list_joined_nodes(self):
        cluster = self.world.cluster
        return cluster.nodes if self.world.has_workers else cluster.control_planes

    def _add_roll(self, kind, nodes, end):
        """Log a roll unless it would be refused. It must make no drill or attestation due."""
        if self.world.is_frozen or self.world.restore:
            return False
        self.check("C.2")
        before = list_gate_statuses(self.log)
        rolls.add_roll(self.world, kind, [node.name for node in nodes], end=end)
        for old, new in zip(before, list_gate_statuses(self.log), strict=True):
            if old.gate.needs_authorization or old.gate.attested:
                assert new == old, f"a roll has changed {old.key}"
        return True

    def restore_by_hand(self):
        self.world.restore_etcd()
        self.check("C.2")

    def restore_with_gates(self, outcome="is finished"):
        """Begin a restore unless one is open, and bring it to this outcome."""
        if not self.world.restore:
            restores.begin_restore(self.world, keeps_data=outcome == "keeps the data")
        if outcome == "is abandoned":
            rows = self._list_met_rows()
            restores.abandon_restore(self.world)
            assert self._list_met_rows() == rows, "an abandoned restore has changed a row"
        elif outcome != "stays open":
            self._finish_restore(is_elsewhere=outcome == "is finished elsewhere")

    def _finish_restore(self, *, is_elsewhere=False):
        restores.finish_restore(self.world, is_elsewhere=is_elsewhere)
        self.check("C.2")

    def lose_connection(self, arguments):
        """Run a command while the bastion is down, which must cost no row and complete nothing."""
        rows = self._list_met_rows()
        self.world.is_reachable = False
        run = self.run(arguments)
        self.world.is_reachable = True
        if run and run.phase:
            self._assert_is_not_complete()
            assert self._list_met_rows() >= rows, "a lost connection has cost a row"

    def wipe(self, *, is_restored):
        """Remove every server's data. Then restore a snapshot, or build another cluster."""
        world = self.world
        if world.is_frozen or world.restore:
            return
        identity, world.identity = world.identity, None
        self.check("C.2")
        self.drill("C.6")
        self.lose_connection("--gate=C.2")
        assert not self._list_met_rows(), "a wiped cluster meets a row"
        status = self.read_status()
        assert "--adopt" not in status, "a wiped cluster is to be adopted"
        assert "has workers" not in status, "a wiped cluster has workers"
        world.identity = identity if is_restored else f"{len(world.ledger.lines):064x}"
        world.has_workers &= is_restored
        world.has_restored_snapshot &= is_restored
        self.restore_by_hand()
        assert is_restored or not self._list_met_rows(), "another cluster has inherited a row"
        if not is_restored:
            world.approved = None
            self._assert_steps_are_those_of_a_new_cluster()

    def _assert_steps_are_those_of_a_new_cluster(self):
        # An open undo and the latch outlast the cluster, because they may be on the bastion.
        if self.log.open_undos or self.log.undo_tracker.leftover_locks:
            return
        new = StateMachine(World(self.world.inventory, self.world.worker_count))
        new.check("C.2")
        assert self._list_steps() == new._list_steps(), "a rebuilt cluster gets other steps"

    def _list_steps(self):
        # A failed precondition outlasts the cluster too, and adds only its repair.
        steps = repr(list_remaining_steps(compute_standing(self.log), self.log))
        return re.sub(r"'repair what 0\.\d reports'", "", steps)

    def wipe_and_restore(self):
        self.wipe(is_restored=True)

    def wipe_and_rebuild(self):
        self.wipe(is_restored=False)

    def _list_met_rows(self):
        items = compute_done_progress(self.log).items
        return {item.criterion.claim for item in items if item.state is CriterionState.MET}

    def _assert_is_not_complete(self):
        views = "\n".join(format_views(self.log, self.world.ledger.now))
        assert not re.search("nothing remains|^complete", views, re.MULTILINE), "it is complete"

    def end_freeze(self):
        """Recover the servers and clear the latch, as the lead does."""
        self.world.is_frozen = False
        self.run("'--clear-latch=Grace: the cluster has recovered'")

    def save_checkpoint(self):
        """Continue from a checkpoint, and drop old lines from now on, as a long log does."""
        file = io.BytesIO()
        checkpoint._DataPickler(file, checkpoint._PICKLE_PROTOCOL).dump(self.log)
        file.seek(0)
        self.world.ledger.log = checkpoint._DataUnpickler(file).load()
        self.log.excerpt.max_recent_lines = 20

    def assert_proof_is_recent(self):
        """Assert that an adoption of F6-2R since the last restore needs an outage since then."""
        log = self.log
        if self.world.has_outage_since_restore or self.world.is_frozen:
            return
        record = log.current.records.get("F6-2R")
        if record and record.adopted and "F6-2R" in self.world.adopted_outages:
            status = StatusEvaluator(log, log.build_graph(), for_reports=True).get_status("F6-2R")
            assert not status.later_proof, "C.6 from before a restore proves F6-2R"

    def assert_advice_leads_to_the_end(self):
        """Run the commands that `status` prints on a healthy cluster, until there is none."""
        if self.world.restore:
            assert " restore status" in self.read_next_step(), (
                "an open restore is not the next step"
            )
            self._finish_restore()
        if self.world.is_frozen:
            assert "the lead" in self.read_next_step(), "a FREEZE does not lead to the lead"
            assert "--authorize" not in self.read_status(), "a drill is advised during a FREEZE"
            self.end_freeze()
        for _ in range(MAX_ADVISED_COMMANDS):
            step = self.read_next_step()
            if step is None:
                self._assert_open_gates_are_explained()
                self._assert_restore_row_is_right()
                return
            commands = commands_in(step)
            if not commands:
                is_for_lead = "the lead" in step and self.world.has_failed_restore_test
                assert is_for_lead, f"there is no command in: {step}"
                return
            self._assert_command_succeeds(commands[0])
        raise AssertionError(f"the advice never ends: {step}")

    def _assert_command_succeeds(self, command):
        session = Session(self.world, command)
        is_checking_undo = bool(self.log.open_undos)
        try:
            session.execute()
        except pytest.UsageError as error:
            raise AssertionError(f"the advice is refused: {session}: {error}") from None
        # Any run checks what a killed drill has left, whatever becomes of its own gates.
        for record in session.run.records if session.run and not is_checking_undo else ():
            problem = f"{session}: {record.key} is {record.verdict}: {record.summary}"
            assert record.verdict.satisfies_dependents, f"the advice does not pass: {problem}"
        # The runbook performs the restore test as a whole, so F6-3 brings F6-2 with it.
        repeated = set(session.repeated_drills) - {"F6-2"}
        assert not repeated, f"the advice repeats a drill that has passed: {session}"

    def _assert_open_gates_are_explained(self):
        statuses = list_gate_statuses(self.log)
        unexplained = [
            status.key for status in statuses if not (status.counts_as_done or status.caveat)
        ]
        unexplained += (record.key for record in advice.list_open_problems(statuses, self.log))
        assert not unexplained, f"nothing is advised, but gates are open: {unexplained[:5]}"

    def _assert_restore_row_is_right(self):
        """Assert that a real restore meets its rows, and that nothing else is passed off as one."""
        progress = compute_done_progress(self.log)
        row = next(item for item in progress.items if item.criterion.is_met_by_restore)
        if row.state is CriterionState.LEFT_OUT:
            return
        assert row.is_met_by_restore <= self.world.has_restored_snapshot, "no snapshot was restored"
        if self.world.has_restored_snapshot:
            open_ids = {proof.gate for proof in progress.unsatisfied if not proof.record.acceptance}
            assert open_ids.isdisjoint({"F6-3", "F6-1R"}), "a restored snapshot does not count"
        elif self.log.historical.records["F6-3"].verdict is Verdict.DEFERRED:
            assert "backup verify" in self.read_status(), "the unmet row is not explained"

    def assert_first_screen_is_current(self):
        """Assert that all views mark each row alike, and that nothing superseded is signed."""
        log, ledger = self.log, self.world.ledger
        standing = compute_standing(log)
        templating.get_jinja_environment()  # It is cached, and must keep the real function.
        # Each view would compute the same standing again, which takes half of its time.
        with (
            mock.patch.object(console, "compute_standing", return_value=standing),
            mock.patch.object(templating, "compute_standing", return_value=standing),
        ):
            screen = render_signed_part(log)
            status = "\n".join(console.format_status_lines(log, ledger.now, show_all=True))
            done_text = "\n".join(console.format_done_lines(log))
        on_page = re.findall(r'<b class="mark \w+">(.*?)</b>\s*<span>(.*?)</span>', screen)
        rows = [(html.unescape(claim), mark) for mark, claim in on_page]
        assert re.findall(r"(?m)^  (\S.*) \[([^][]+)]$", status.partition("Done:\n")[2]) == rows, (
            "`status` has other rows"
        )
        done = re.findall(r"(?m)^(\w+) +35\S+ +(.*) \[(.*)]$", done_text)
        assert [row[1:] for row in done] == [row for row in rows if row[1] != "left out"], (
            "`log dod` has other rows"
        )
        for state, claim, mark in done:
            assert (state == "met") is mark.startswith(("measured", "stated")), f"{claim} is {mark}"

        signed_page.assert_rows_have_seen_changes(self.world, standing)
        signed_page.assert_approval_is_shown(self.world, standing, screen, done_text)

        statuses = standing.statuses
        reasons = {
            status.record.acceptance.reason
            for status in statuses
            if status.caveat and status.record.acceptance
        }
        assert set(re.findall(r"it is known since line \d+\.", screen)) <= reasons, (
            "an acceptance that has ended is quoted"
        )
        if not any(status.caveat == "not done" for status in statuses):
            assert "no time" not in screen, "what has been done since is quoted as not done"
        notes = [line.fields for line in ledger.lines if line.kind is LineKind.NOTE]
        texts = [note["text"] for note in notes if "row" not in note]
        assert all(text in screen for text in texts[-1:]), "the latest note is missing"

    def assert_views_agree(self):
        """Compare the console, `status`, `log dod` and the page, with and without a checkpoint."""
        run = self.run("--gate=C.2")
        ledger = self.world.ledger
        self.save_checkpoint()
        status, done = format_views(self.log, ledger.now)
        whole = format_views(build_log_state(ledger.lines), ledger.now)
        assert (status, done) == whole, "the checkpoint changes a view"

        past = RunHistory([], {}, None)
        page = render_log_page("lab", self.log, past, at=ledger.now, head=ledger.lines[-1].head)
        page = html.unescape(re.sub(r"<[^>]*>", "", page))
        summary = compute_standing(self.log).format_summary()
        assert summary in done, "`log dod` counts other rows"
        assert summary in page, "the page counts other rows"
        is_complete = "\ncomplete: " in done
        assert ("nothing remains" in status) <= is_complete, "only `status` says it is complete"
        if problems := advice.list_open_problems(list_gate_statuses(self.log), self.log):
            assert not is_complete, "`log dod` is complete despite an open problem"
        if step := self.read_next_step():
            # While a problem is open, the page shows that problem's card instead.
            expected = problems[0].gate.removesuffix(".undo") if problems else step
            assert expected.replace("`", "") in page.replace("`", ""), "the page has another step"
        card, *_ = run_summary.build_run_cards(
            run.records, self.log, selected_count=len(run.selected), run_id=ledger.run
        )
        if not card.records:
            closing = card.rows.get("next") or card.rows["status"]
            assert closing[-1] in status, "the console has another next step"


def _assert_only_attestation_is_lost(before, log, gate_id, *, was_run):
    """Assert that every drill, measurement and gate of F6 counts as it did before a withdrawal."""
    after = {status.key: status for status in list_gate_statuses(log)}
    for old in before:
        new = after[old.key]
        is_attested = old.record is not None and old.record.verdict is Verdict.ATTESTED
        if was_run and is_attested and old.gate.id == gate_id:
            can_run_again = not old.gate.drill and old.gate.phase is not Phase.F6
            assert can_run_again, f"{gate_id} was withdrawn, although it may never run again"
            assert not new.counts_as_done, f"{gate_id} still counts after its withdrawal"
        elif old.counts_as_done or old.caveat:
            is_same = (new.counts_as_done, new.caveat) == (old.counts_as_done, old.caveat)
            assert is_same, f"the withdrawal of {gate_id} has changed {old.key}"


def render_signed_part(log):
    """Return the HTML of the first screen. The rest of the page would take most of the time."""
    environment = templating.get_jinja_environment()
    first_screen = environment.get_template("approval.html")
    with mock.patch.object(environment, "get_template", wraps=environment.get_template) as load:
        load.side_effect = lambda name, *_: first_screen if name == "log.html" else mock.DEFAULT
        return render_log_page("lab", log, RunHistory([], {}), at=START, head=log.lines[-1].head)


def format_views(log, now):
    """Return the texts of `status` and of `log dod`."""
    status = console.format_status_lines(log, now)
    done = console.format_done_lines(log)
    return "\n".join(status), "\n".join(done)


@cache
def _prepare(start):
    """Return a pickled cluster on which the advice has been followed as far as this start."""
    world = World(has_workers=start in {"running", "adopted", "without the runbook"})
    if start == "without the runbook":
        world.inventory = "examples/load-balancer.yaml"
        world.worker_count = 2
    machine = StateMachine(world)
    machine.check("C.2")
    last_drill = {"before F6": "C.6", "after F6": "F6-2R"}.get(start)
    for _ in range(0 if start in {"new", "running"} else MAX_ADVISED_COMMANDS):
        if last_drill in world.proven_drills or not machine.follow_advice():
            break
    return pickle.dumps(world)


def replay(start, steps):
    """Return the state machine after these steps."""
    machine = StateMachine(pickle.loads(_prepare(start)))
    for name, *arguments in steps:
        length = len(machine.world.ledger.lines)
        getattr(machine, name)(*arguments)
        machine.assert_proof_is_recent()
        if len(machine.world.ledger.lines) != length:
            machine.assert_first_screen_is_current()
    return machine


def draw_sequence(seed):
    """Return a start and its steps.

    Each sequence leaves out some kinds of step. Otherwise nearly all would contain a restore, which
    wipes out whatever the steps before it have led to.
    """
    generator = random.Random(seed)
    choose = generator.choice
    start = choose(STARTS)
    last_phase = Phase.E if start in {"new", "before F6", "after F6"} else Phase.G
    gates = [gate for gate in GATES if gate.phase.position <= last_phase.position]
    checks = [gate.id for gate in gates if not gate.needs_authorization]
    drills = [gate.id for gate in gates if gate.drill]
    kinds = [
        (3, lambda: ("check", choose(checks))),
        (
            3,
            lambda: (
                "check",
                choose(checks),
                choose(["fails", "is inconclusive", "is interrupted"]),
            ),
        ),
        (1, lambda: ("run", f"-m {choose(gates).phase.marker}")),
        (1, lambda: ("run", f"--gate={choose(drills)} --authorize=Grace")),
        (6, lambda: ("drill", choose(drills), choose(DRILL_OUTCOMES))),
        (2, lambda: ("drill", choose(drills), "is refused")),
        (1, lambda: ("drill", "F6-3", "fails")),
        (1, lambda: ("end_freeze",)),
        (2, lambda: ("accept",)),
        (2, lambda: ("accept_failure", choose(checks))),
        (3, lambda: ("withdraw_acceptance", generator.randrange(10))),
        (1, lambda: ("note",)),
        (2, lambda: ("approve",)),
        (1, lambda: ("attest_row", choose(UNMEASURED_ROWS), generator.random() < 0.3)),
        (1, lambda: ("upgrade", choose(["completed", "abandoned"]))),
        (2, lambda: ("replace_with_roll", generator.randrange(6))),
        (1, lambda: ("adopt", choose(ADOPTIONS))),
        (1, lambda: ("add_worker",)),
        (0.3, lambda: ("join_workers_early",)),
        (2, lambda: ("replace_server", generator.randrange(3))),
        (0.3, lambda: ("restore_by_hand",)),
        (1, lambda: ("restore_with_gates", choose(restores.RESTORE_OUTCOMES))),
        (1, lambda: ("correct_adoption",)),
        (3, lambda: ("withdraw", generator.randrange(100), generator.random() < 0.8)),
        (0.5, lambda: ("withdraw", choose(gates).id)),
        (0.5, lambda: ("save_checkpoint",)),
        (1, lambda: ("lose_connection", f"--gate={choose(checks)}")),
        (0.5, lambda: ("lose_connection", f"-m {choose(gates).phase.marker} --authorize=Grace")),
        (0.5, lambda: (choose(["wipe_and_restore", "wipe_and_rebuild"]),)),
    ]
    kinds = [(4, lambda: ("follow_advice",)), *generator.sample(kinds, 18)]
    weights, functions = zip(*kinds, strict=True)
    return start, [draw() for draw in generator.choices(functions, weights, k=STEPS)]


def find_violation(start, steps, *, compares_views):
    """Return the message of the first assertion that the sequence breaks, or an empty string."""
    try:
        machine = replay(start, steps)
        if compares_views:
            machine.assert_views_agree()
        machine.assert_advice_leads_to_the_end()
    except AssertionError as error:
        return str(error)
    return ""


def shorten_sequence(steps, still_fails):
    """Return the steps without those that the failure does not need."""
    for size in (16, 8, 4, 2, 1, 1):
        for index in reversed(range(0, len(steps), size)):
            shorter = steps[:index] + steps[index + size :]
            if still_fails(shorter):
                steps = shorter
    return steps
