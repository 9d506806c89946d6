"""Restores a cluster with workers and real etcd by running only what `restore` prints."""

from __future__ import annotations

import os
import re
import shlex
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from machines import cluster, commands, dirs, health, lab, network, topology
from machines.container import Container
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError, require_texts

if TYPE_CHECKING:
    from machines.steps import Step

_NAMESPACE: Final = "deleted-by-mistake"
_SNAPSHOT_PREFIX: Final = "before-the-mistake"
_PRINTED_COMMAND: Final = re.compile(r"(?m)^ +((?:ssh -F|\(umask) .*)$")
_MAX_ACTIONS: Final = 20
# Without its data, the first server would found a new cluster, and the second refuses a reset
# because it has `server`.
_DESTROYED: Final = topology.CONTROL_PLANES[:2]
_RESTORED_ON: Final = _DESTROYED[1]


@dataclass
class _Operator:
    """The operator's shell on the workstation.

    Attributes:
        folder: The directory for the reports and the transcript, which is searched for secrets.
        home: The working directory, which has the token and gets the copies of the data.
        snapshot: The name of the snapshot to restore.
    """

    folder: Path
    home: Path
    snapshot: str = ""

    def run(self, line: str, expected_status: int = 0) -> str:
        """Run a line of shell, require its exit status, and return its output."""
        result = commands.run_command(
            [*network.build_nsenter_prefix(network.WORKSTATION_NAMESPACE), "sh", "-c", line],
            cwd=self.home,
            env={**os.environ, "HOME": str(self.home)},
            timeout=400.0,
            check=False,
        )
        output = result.stdout + result.stderr
        with (self.folder / "transcript.txt").open("a") as transcript:
            transcript.write(f"$ {line}\n{output}\n")
        if result.returncode != expected_status:
            tail = commands.format_tail(output, 60)
            raise UnexpectedResultError(f"exit {result.returncode} from {line}\n{tail}")
        return output

    def run_suite(self, *arguments: str, expected_status: int = 0) -> str:
        """Run a subcommand of the suite against the lab, and return its output."""
        program = str(Path(sys.executable).with_name("rke2-acceptance"))
        target = (f"--inventory={health.write_health_inventory()}", f"--reports={self.folder}")
        return self.run(shlex.join([program, *arguments, *target]), expected_status)

    def run_printed(self, output: str) -> list[str]:
        """Run the commands in the suite's output as they are, and return them."""
        lines: list[str] = _PRINTED_COMMAND.findall(output)
        for line in lines:
            self.run(line)
        return lines


def verify_restore(folder: Path, step: Step) -> None:
    """Lose a namespace and the data of two servers, and get everything back."""
    actions = {
        "a snapshot verifies, and shows the namespace that was deleted since": _lose_namespace,
        "with two servers' data destroyed, `before` needs a copy and acceptances": _begin,
        "every command that `next` prints succeeds": _follow_next,
        "`after` passes, and the namespace is back": _verify_result,
    }
    with tempfile.TemporaryDirectory(prefix="operator-") as home:
        operator = _Operator(dirs.make_private_dir(folder), Path(home))
        run_until_failure(step, actions, operator, "restore: ")


def _lose_namespace(operator: _Operator) -> None:
    """Take a snapshot on the server that will survive, and then delete a namespace."""
    is_routed = lab.get_current_phase() is topology.Phase.F
    lab.start_lab(topology.Phase.F if is_routed else topology.Phase.D)
    cluster.kubectl("create", "namespace", _NAMESPACE)
    cluster.kubectl("-n", _NAMESPACE, "create", "secret", "generic", "data", "--from-literal=a=b")
    survivor = Container(topology.CONTROL_PLANES[-1])
    survivor.check_output("rke2", "etcd-snapshot", "save", "--name", _SNAPSHOT_PREFIX)
    names = survivor.check_output("ls", f"{cluster.DATA_DIR}/server/db/snapshots").split()
    operator.snapshot = max(name for name in names if name.startswith(_SNAPSHOT_PREFIX))
    token = survivor.read_file(f"{cluster.DATA_DIR}/server/token")
    dirs.write_private_file(operator.home / "token", token)
    cluster.kubectl("delete", "namespace", _NAMESPACE, timeout=120.0)
    output = operator.run_suite("backup", "verify", "--token-file=token")
    require_texts(output, [f"Namespaces deleted since the snapshot: {_NAMESPACE}"])


def _begin(operator: _Operator) -> None:
    """Destroy the data of two servers, and run `before` until it lets the restore begin."""
    for machine in _DESTROYED:
        Container(machine).check_output("rke2-killall.sh", timeout=120.0)
        Container(machine).check_output("rm", "-rf", f"{cluster.DATA_DIR}/server/db")
    before = (
        *("restore", "before", f"--snapshot={operator.snapshot}", "--token-file=token"),
        *(f"--server={_RESTORED_ON.name}", "--authorize=Machines Lab"),
        *("--accept=quorum: two servers have no data", "--accept=loss: the API is down"),
    )
    operator.run_printed(operator.run_suite(*before, expected_status=1))
    require_texts(operator.run_suite(*before), ["restore.before.quorum stays FAIL"])


def _follow_next(operator: _Operator) -> None:
    """Run `next` and its commands until none is left. The guard must block an early start."""
    for _ in range(_MAX_ACTIONS):
        output = operator.run_suite("restore", "next")
        if "Reset etcd" in output:
            start = Container(_DESTROYED[0]).run(["systemctl", "start", cluster.SERVER_UNIT])
            if start.returncode == 0:
                raise UnexpectedResultError("the guard let a server without a database start")
        if not operator.run_printed(output) or "Remove the guards" in output:
            return
    raise UnexpectedResultError(f"`next` still prints commands after {_MAX_ACTIONS} actions")


def _verify_result(operator: _Operator) -> None:
    """Require that `after` passes, and confirm its result without the suite."""
    require_texts(operator.run_suite("restore", "after"), ["The cluster is restored."])
    cluster.kubectl("-n", _NAMESPACE, "get", "secret", "data")
    cluster.kubectl("delete", "namespace", _NAMESPACE, "--wait=false")
    lab.wait_until_healthy()
