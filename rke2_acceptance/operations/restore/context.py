"""The command line of one step of a restore, and the context that its gates share."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final

from msgspec import structs

from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.findings import Finding, Hint, Level, split_into_findings
from rke2_acceptance.cluster.queries.prefetch import RefreshingClient
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.backup.verify import Verification, ignore_progress
from rke2_acceptance.components.nodes.path_lookup import PathLookupClient
from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.operations.restore import members
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.conditions import format_acceptance_hint
from rke2_acceptance.operations.restore.observation import RestoreObserver
from rke2_acceptance.operations.restore.positions import read_positions, read_recorded_members
from rke2_acceptance.operations.restore.survivors import is_comparison_due
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.restore import ACCEPTED, HEADLINE, OPEN_RESTORE, ROWS
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.context import Check
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient
lazy from rke2_acceptance.components.backup.contents import Contents
lazy from rke2_acceptance.components.backup.image import Progress
lazy from rke2_acceptance.operations.restore.attempt import Workspace
lazy from rke2_acceptance.operations.restore.commands import CommandFormatter
lazy from rke2_acceptance.operations.restore.state import Observation
lazy from rke2_acceptance.records.applylog.state.drills import LeftoverLocks
lazy from rke2_acceptance.records.applylog.state.log_state import LogState

_MAX_SENTENCE_LENGTH: Final = 600


@dataclass(frozen=True, slots=True)
class RestoreRequest:
    """The options of one step. Each mapping has the operator's reason for each name."""

    step: str
    snapshot: str = ""
    token_file: Path | None = None
    server: str = ""
    keeps_data: bool = False
    is_rollback: bool = False
    version: str = ""
    installer: Path | None = None
    artifacts: Path | None = None
    save_directory: Path | None = None
    authorized_by: str = ""
    window: float = 0.0
    may_wait: bool = True
    accepted: Mapping[str, str] = field(default_factory=dict)
    off: Mapping[str, str] = field(default_factory=dict)
    back: tuple[str, ...] = ()
    destroyed: Mapping[str, str] = field(default_factory=dict)
    replaced: Mapping[str, str] = field(default_factory=dict)


@dataclass
class RestoreRun:
    """What the gates of one step share.

    Attributes:
        write_log: Appends a line of a kind, with fields, to the apply log.
        format_command: Returns the command line of a step, for the same cluster.
        format_unlock_command: Returns the command that removes a drill's lock or latch.
        download_directory: Where a snapshot that is only on a host is to be copied.
        attempt: The stored attempt, or during `before` the one that its gates are filling in.
        taken_over_id: The open restore whose decisions `before` has adopted.
        settled: In a takeover, the gates of `before` that are past asking, and who passed them.
        rejoined: The servers that are declared off, but that this step has found to be members.
        has_checked_sightings: Whether this step has looked for lost servers at least once.
        roll_digest: In a rollback, the SHA-256 that the roll has recorded for its snapshot.
    """

    request: RestoreRequest
    workspace: Workspace
    client: RemoteClient
    formatter: CommandFormatter
    operator: str
    run_id: str
    read_log: Callable[[], LogState]
    write_log: Callable[..., object]
    format_command: Callable[[str], str]
    download_directory: Path
    progress: Progress = ignore_progress
    attempt: Attempt = field(default_factory=Attempt)
    observation: Observation | None = None
    verification: Verification = field(default_factory=Verification)
    taken_over_id: str = ""
    settled: Mapping[str, str] = field(default_factory=dict)
    rejoined: set[str] = field(default_factory=set)
    has_checked_sightings: bool = False
    roll_digest: str = ""
    format_unlock_command: Callable[[LeftoverLocks], str] = str


@dataclass(frozen=True, slots=True)
class RestoreContext(Context):
    """The context of a gate of a restore, which the fixture `restore` provides."""

    run: RestoreRun

    @property
    def request(self) -> RestoreRequest:
        """Return the options of the step."""
        return self.run.request

    @property
    def attempt(self) -> Attempt:
        """Return the attempt."""
        return self.run.attempt

    @property
    def observation(self) -> Observation:
        """Return the latest observation of the nodes, and make one if there is none yet."""
        return self.run.observation or self.observe()

    @property
    def contents(self) -> Contents:
        """Return what the snapshot holds, once an earlier gate has verified it."""
        assert self.run.verification.contents is not None
        return self.run.verification.contents

    def observe(self) -> Observation:
        """Observe the nodes again. A server that has rejoined is no longer declared off."""
        client = PathLookupClient(self.cluster, RefreshingClient(self.run.client))
        observer = RestoreObserver(self.cluster, client)
        observation = observer.observe(self.attempt, needs_agents=self.request.is_rollback)
        if is_comparison_due(self.attempt, observation):
            observation = read_positions(self.cluster, client, observation)
        # In a takeover, `before` gives the attempt its id only in a later gate.
        attempt = structs.replace(self.attempt, id=self.attempt.id or self.run.taken_over_id)
        for first in observation.list_marked(attempt.id, "reset"):
            if members.needs_recorded_members(attempt, observation, first):
                recorded = read_recorded_members(self.cluster, client, observation, first.name)
                observation = replace(observation, recorded_members=recorded)
        self.run.observation = observation
        running = members.list_running_members(attempt, observation)
        if rejoined := [state.name for state in running if state.name in attempt.off]:
            for name in rejoined:
                self.log_step(f"let {name} take part again, because etcd lists it as a member")
            self.show(
                "note", [f"No longer declared off, as etcd's members: {', '.join(rejoined)}."]
            )
            self.run.rejoined.update(rejoined)
            self._withdraw_declarations()
            return self.observe()
        return observation

    def without_unapplied_kubeconfig(self, cluster: Cluster) -> Cluster:
        """Return the cluster without the admin host's kubeconfig, if that is not due yet."""
        if not self.attempt.is_before_cni:
            return cluster
        operations = {key: path for key, path in cluster.operations.items() if key != "kubeconfig"}
        return replace(cluster, operations=operations)

    def require_unless_accepted(self, *checks: Check | Iterable[str]) -> None:
        """Raise like `require`, but let the restore go on if an operator accepts this gate.

        The verdict stays FAIL or UNKNOWN either way. Whatever cannot be accepted must be required
        before this call.
        """
        try:
            findings = list(map(Finding, self.evaluate(*checks)))
        except InconclusiveError as error:
            findings = list(map(partial(Finding, level=Level.UNKNOWN), split_into_findings(error)))
        name = self.check.rpartition(".")[2]
        acceptance = self.attempt.accepted.get(name) or self.run.settled.get(name)
        if findings and acceptance:
            self.facts[ACCEPTED] = acceptance
        elif findings:
            steps = filter(None, [findings[0].hint, format_acceptance_hint(name)])
            findings[0] = findings[0].copy_with(hint=Hint("\n".join(steps)))
        self.require(findings)

    def show(self, label: str, lines: Iterable[str]) -> None:
        """Add a row to the result of the step, on the console and in the report."""
        self.facts.setdefault(ROWS, []).extend([label, line] for line in lines)

    def record_observed(self, *sentences: str) -> None:
        """Record what a gate has observed, for its row in the report if it passes."""
        self.facts["observed"] = [sanitize(text, _MAX_SENTENCE_LENGTH) for text in sentences]

    def conclude(self, headline: str) -> None:
        """Set the first sentence of the step's result, if it lets the operator go on."""
        self.facts[HEADLINE] = headline

    def log_statements(self) -> None:
        """Log what the named person has accepted and declared."""
        request = self.request
        reasons_by_verb = {
            "accept": request.accepted,
            "declare off": request.off,
            "attest as destroyed": request.destroyed,
            "replace the restore": request.replaced,
        }
        for verb, reasons in reasons_by_verb.items():
            for name, reason in reasons.items():
                self.log_step(f"{verb} {name}", name=request.authorized_by, why=reason)
        for name in request.back:
            self.log_step(f"let {name} take part again")

    def add_statements(self) -> None:
        """Add what the named person has accepted and declared to the attempt."""
        request = self.request
        attempt = self.attempt

        def sign(reasons: Mapping[str, str]) -> dict[str, str]:
            return {name: f"{request.authorized_by}: {reason}" for name, reason in reasons.items()}

        attempt.accepted |= sign(request.accepted)
        attempt.destroyed |= sign(request.destroyed)
        attempt.off = attempt.destroyed | attempt.off | sign(request.off)
        self._withdraw_declarations()

    def _withdraw_declarations(self) -> None:
        """Let the servers take part that the operator has brought back, or that have rejoined."""
        for name in (*self.request.back, *self.run.rejoined):
            self.attempt.off.pop(name, None)
            self.attempt.destroyed.pop(name, None)

    def authorize(self) -> None:
        """Log the authorization of the API's downtime (the runbook's P4), and start its window."""
        request = self.request
        scope = frozenset({f"restore {self.attempt.id}"})
        window = request.window or self.limits.authorization_window
        authorization = Authorization(
            request.authorized_by, scope, self.now, window, self.attempt.uid, self.run.operator
        )
        self.run.write_log(LineKind.AUTHORIZATION, **authorization.to_log_fields())
        self.attempt.authorized_by = authorization.name
        self.attempt.authorized_until = authorization.expires_at

    def log_step(self, description: str, **fields: object) -> None:
        """Append a `step` line to the apply log."""
        self.run.write_log(LineKind.STEP, step=description, state="done", gate=None, **fields)

    def log_progress(self) -> None:
        """Log whether the attempt is open, so that `status` advises nothing else meanwhile."""
        if self.attempt.is_over:
            self.log_step("the restore has ended", **{OPEN_RESTORE: ""})
        else:
            self.log_step("the restore is open", **{OPEN_RESTORE: self.attempt.id})

    def save(self) -> None:
        """Store the attempt for the next step."""
        self.run.workspace.save(self.attempt)
