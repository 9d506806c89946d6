"""Carries a rehearsed restore from one lab process to the next.

Every command has a new lab, which first runs all the lines that earlier steps have printed.
"""

import json
import shlex
from contextlib import suppress
from pathlib import Path
from typing import Any

lazy from rke2_acceptance.lab.child_process import LabProcess
lazy from rke2_acceptance.operations.restore.action_file import FAILURE_PREFIX

# One action may run on hundreds of nodes, which takes longer than other control messages.
_ACTION_SECONDS = 300


class RestoreRehearsal:
    """The printed lines and the saved state of the restore in one lab's state directory.

    Attributes:
        is_open: Whether a node of the running lab is in the middle of the restore.
    """

    def __init__(self, lab: LabProcess) -> None:
        self.is_open = False
        self._lab = lab
        # The inventory is `REPORTS/.CLUSTER/runs/RUN/inventory.yaml`.
        directory = lab.inventory.parents[2]
        self._workspace = directory.parent / directory.name.removeprefix(".") / "restore"
        self._commands_path = directory / "restore-commands.jsonl"
        self._state_path = directory / "restore-state.json"
        self._replayed_count: int | None = None
        self._is_restore_step = False

    def resume_if_open(self) -> None:
        """Replay the restore for any command, unless it is known to have ended on every node."""
        count = len(self._read_actions())
        state = _read_json(self._state_path)
        has_ended = state.get("actions") == count and not state.get("is_open")
        if count and not has_ended and not _is_attempt_over(self._workspace):
            self._replay()

    def start_step(self, workspace: Path, snapshot: str | None, *, is_new: bool) -> None:
        """Prepare the lab for a step. Only a new restore after a finished one has a new cluster."""
        self._is_restore_step = True
        if self._replayed_count is None:
            if is_new and _is_attempt_over(workspace):
                self._commands_path.unlink(missing_ok=True)
                self._state_path.unlink(missing_ok=True)
            self._replay()
        if snapshot is not None:
            self._lab.send({"restore-files": str(workspace), "snapshot": snapshot}, "the snapshot")

    def add_action(self, lines: list[str]) -> None:
        """Keep printed lines for the lab's operator, who runs them before the next command."""
        message = {"restore-commands": lines, "directory": str(Path.cwd())}
        with self._commands_path.open("a", encoding="utf-8") as file:
            print(json.dumps(message), file=file)

    def close(self) -> None:
        """Keep what a step of the restore has itself written on the servers."""
        if self._is_restore_step and self._replayed_count is not None:
            self._save_state()

    def _replay(self) -> None:
        """Bring the lab to where the printed lines have taken the previous labs."""
        actions = self._read_actions()
        _remove_failure_records(actions)
        self._lab.apply_phase("checks")
        for action in actions:
            self._lab.send(action | {"extra-seconds": _ACTION_SECONDS}, "the printed commands")
        files = _read_json(self._state_path).get("files", {})
        self._lab.send({"restore-load": files}, "the state of the restore")
        self._replayed_count = len(actions)
        self._save_state()
        self.is_open = bool(_read_json(self._state_path).get("is_open"))

    def _save_state(self) -> None:
        """Have the lab write the state file."""
        message = {"restore-save": str(self._state_path), "actions": self._replayed_count}
        self._lab.send(message, "the state of the restore")

    def _read_actions(self) -> list[dict[str, Any]]:
        """Return the control message of each printed action. An incomplete line is left out."""
        actions = []
        with suppress(FileNotFoundError):
            for line in self._commands_path.read_bytes().splitlines():
                with suppress(ValueError):
                    actions.append(json.loads(line))
        return actions


def _remove_failure_records(actions: list[dict[str, Any]]) -> None:
    """Remove the records beside the actions' files, because the replay counts failures again."""
    lines = (line for action in actions for line in action["restore-commands"])
    workspaces = {Path(shlex.split(line)[1]).parent for line in lines if line.startswith("bash ")}
    for workspace in workspaces:
        for record in workspace.glob(f"{FAILURE_PREFIX}*"):
            record.unlink(missing_ok=True)


def _is_attempt_over(workspace: Path) -> bool:
    """Return whether the workspace's restore was confirmed by `after`, or was abandoned."""
    return bool(_read_json(workspace / "attempt.json").get("is_over"))


def _read_json(path: Path) -> dict[str, Any]:
    """Return the object in a file, or an empty one if the file is missing or damaged."""
    with suppress(OSError, TypeError, ValueError):
        return dict(json.loads(path.read_bytes()))
    return {}
