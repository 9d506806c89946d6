"""What the metrics and the webhook remember from one run to the next.

It is kept outside the cluster's directory, because it is needed most when that directory cannot be
used, or when a broken inventory hides the cluster's name.
"""

import fcntl
import hashlib
import os
import re
from collections import defaultdict
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

import msgspec

from rke2_acceptance.common.messages.plain_values import is_plain_text
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory
from rke2_acceptance.records.monitoring.result import Result

STATE_DIRECTORY: Final = "_monitoring"
"""The name of the directory below `--reports`. No cluster's name starts with an underscore."""
_TARGET_NAME: Final = re.compile(r"lab|ssh:\w[\w.@-]*|[\w ./~-]+\.(?:ya?ml|json)")


class OpenFinding(msgspec.Struct, frozen=True):
    """A finding that has not cleared.

    Attributes:
        delivered: Whether the webhook has accepted it.
        unreached: The portions of its check for which the run that reported it lacked the access.
    """

    check: str
    code: str
    subject: str
    level: str
    message: str
    notify: bool = True
    delivered: bool = False
    unreached: frozenset[str] = frozenset()


class MonitoringState(msgspec.Struct):
    """The state of one cluster.

    Attributes:
        inventory: The inventory of the last run. It identifies the cluster when it is broken.
            If `guessed` is set, it is only a digest.
        guessed: Whether `cluster` is only a guess, since the inventory never loaded.
        open: The findings that the metrics show, by id.
        announced: The findings that were sent to the webhook or still have to be, by id.
    """

    cluster: str
    inventory: str
    guessed: bool = False
    open: dict[str, OpenFinding] = {}
    announced: dict[str, OpenFinding] = {}


def update_findings(previous: dict[str, OpenFinding], result: Result) -> dict[str, OpenFinding]:
    """Return the run's findings, and the earlier ones whose check did not run completely.

    A run with less access than the one that reported a finding cannot tell that it has cleared.
    """
    unreached: defaultdict[str, set[str]] = defaultdict(set)
    # A check that has run names its portions, even if it has left all of them out.
    has_run = {entry.check for entry in result.left_out if entry.portion}
    for entry in result.left_out:
        if entry.lacks_access and (entry.portion or entry.check not in has_run):
            unreached[entry.check].add(entry.portion)
    completed = {check.id for check in result.checks if check.status != "UNKNOWN"}
    completed -= {finding.check for finding in result.findings if finding.level == "UNKNOWN"}
    # The run that first left a check out has already reported its open failures.
    completed |= {entry.check for entry in result.left_out if not entry.portion}
    attempted = {finding.check for finding in result.findings}
    current: dict[str, OpenFinding] = {}
    for reported in result.findings:
        current.setdefault(
            reported.id,
            OpenFinding(
                reported.check,
                reported.code,
                reported.subject,
                reported.level,
                reported.message,
                reported.notify,
                unreached=frozenset(unreached[reported.check]),
            ),
        )
    for key, finding in previous.items():
        # An UNKNOWN finding describes an attempt, so the next attempt replaces it.
        replaced = finding.level == "UNKNOWN" and finding.check in attempted
        is_out_of_reach = not unreached[finding.check] <= finding.unreached
        if is_out_of_reach or (finding.check not in completed and not replaced):
            current.setdefault(key, finding)
    return current


def load_state(reports: Path, cluster: str | None, inventory: str) -> MonitoringState:
    """Return the cluster's state. If its name is unknown, use the last one of this inventory."""
    directory, states = PrivateDirectory(reports / STATE_DIRECTORY), []
    with suppress(OSError, LedgerError):
        for name in (name for name in directory.list_names() if name.endswith(".json")):
            with suppress(msgspec.DecodeError, UnicodeError):
                state = msgspec.json.decode(directory.read(name) or b"", type=MonitoringState)
                states += [state] if name == f"{state.cluster}.json" else []
    digest = hashlib.sha256(inventory.encode(errors="replace")).hexdigest()
    same_inventory = [state for state in states if state.inventory in {inventory, digest}]
    if cluster is None:
        # The run may have been refused because an option has a secret in place of a path.
        name = _guess_name(reports, inventory) or f"unknown-{digest[:4]}"
        candidates = same_inventory + [state for state in states if state.cluster == name]
        return next(iter(candidates), MonitoringState(name, digest, guessed=True))
    state = next(
        (state for state in states if state.cluster == cluster), MonitoringState(cluster, inventory)
    )
    for other in same_inventory:
        if other.guessed and other is not state:
            state.announced |= other.announced
            directory.remove(f"{other.cluster}.json")
    state.inventory, state.guessed = inventory, False
    return state


def _guess_name(reports: Path, inventory: str) -> str:
    """Return a name for a cluster that is evidently given by a file or a host, or else ""."""
    if not inventory:
        return "unknown"
    is_file = os.path.isfile(os.path.normpath(reports / inventory))  # noqa: PTH113
    file_name = inventory.rpartition("/")[2]
    is_named = _TARGET_NAME.fullmatch(inventory) and is_plain_text(file_name)
    if not (is_file or is_named):
        return ""
    return re.sub(r"[^A-Za-z0-9._-]", "_", Path(inventory).stem)[:100]


def save_state(reports: Path, state: MonitoringState) -> None:
    """Write the state atomically."""
    directory = PrivateDirectory(reports / STATE_DIRECTORY)
    directory.prepare()
    directory.replace(f"{state.cluster}.json", msgspec.json.encode(state))


def try_lock_scheduled_run(reports: Path, cluster: str, stack: ExitStack) -> bool:
    """Hold the cluster's lock for scheduled runs until `stack` closes, or return False."""
    directory = PrivateDirectory(reports / STATE_DIRECTORY)
    directory.prepare()
    handle = stack.enter_context(directory.open_file(f"{cluster}.lock"))
    with suppress(BlockingIOError):
        fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False
