"""The `restore-overwrite` stage: the old servers overwrite a second restore on the same server."""

import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from machines import cluster, workers
from machines.errors import LabError
from machines.pods.restore import power_cut, workload
from machines.pods.restore.operator import AUTHORIZE_OPTION, create_operator
from machines.pods.restore.power_cut import FIRST_SERVER, SURVIVOR
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError, require_texts
lazy from machines.pods.restore.operator import Operator
lazy from machines.steps import Step

_PREFIX: Final = "restore-overwrite: "
_WRITES: Final = 3
_ENTRIES_PER_RAFT_SNAPSHOT: Final = 10_000
_FIND_CRASH: Final = (
    'grep -q "member unknown" "$(ls -t /var/log/pods/kube-system_etcd-*/etcd/*.log | head -n 1)"'
)


@dataclass(slots=True)
class _Conflict:
    """The operator, and the UIDs of the ConfigMaps that each side of an overwrite has written."""

    operator: Operator
    before_power_cut: set[str] = field(default_factory=set)
    after_reset: set[str] = field(default_factory=set)
    after_overwrite: set[str] = field(default_factory=set)


def verify_overwrite(directory: Path, step: Step) -> None:
    """Let the old servers overwrite the restored data twice, and take each exit once."""
    with (
        step(f"{_PREFIX}the web pods never restart"),
        create_operator(directory, SURVIVOR.machine) as operator,
    ):
        operator.snapshot = workload.take_snapshot(SURVIVOR.machine)
        with workload.require_same_containers():
            run_until_failure(step, _STEPS, _Conflict(operator), _PREFIX)


def _restore_once(conflict: _Conflict) -> None:
    """Give the survivor the etcd IDs of a restored server, unless an earlier stage has."""
    if SURVIVOR.run(["sh", "-c", "ls /var/lib/rke2-restore/*/reset"]).returncode == 0:
        return
    operator = conflict.operator
    workload.copy_backup(operator, SURVIVOR.machine)
    operator.run_restore("before", "--snapshot=snapshot", "--token-file=token", AUTHORIZE_OPTION)
    operator.follow()
    operator.run_restore("after")


def _overwrite(conflict: _Conflict) -> None:
    """Keep the survivor's data, boot the old servers, and require that `next` notices."""
    operator = conflict.operator
    operator.forget_inventory()
    conflict.before_power_cut = power_cut.write_config_maps(SURVIVOR, "before-cut-", _WRITES)
    # A read that needs the quorum also makes the survivor write its database.
    power_cut.require_same_objects(present=conflict.before_power_cut)
    power_cut.power_off_two_servers()
    workload.shorten_arp_timeout()
    operator.run_restore("before", AUTHORIZE_OPTION, status=4)
    require_texts(operator.confirm_draft(status=1), ['--accept="reused-ids: REASON"'])
    operator.run(f"{operator.last_line} --accept='reused-ids: the lab wants to see it'")
    power_cut.restore_on_survivor(operator)
    conflict.after_reset = power_cut.write_config_maps(SURVIVOR, "after-reset-", _WRITES)
    power_cut.boot_old_servers(operator)
    workers.wait_until_passing(_check_overwritten, workload.RECOVERY_TIMEOUT_SECONDS)
    conflict.after_overwrite = power_cut.write_config_maps(FIRST_SERVER, "overwritten-", _WRITES)
    require_texts(operator.run_restore("next", status=1), ["have overwritten the restored data"])


def _overwrite_database(conflict: _Conflict) -> None:
    """Cause an overwrite in which the old leader sends its whole database.

    With a short log it may send entries instead, which crashes the survivor's etcd. Only the exit
    through `--replace` is offered then.
    """
    workload.write_revisions(_ENTRIES_PER_RAFT_SNAPSHOT)
    _overwrite(conflict)


def _check_overwritten() -> list[str]:
    """Return a message unless the survivor's etcd has joined the old cluster, or crashed on it."""
    if SURVIVOR.run(["sh", "-c", _FIND_CRASH]).returncode == 0:
        return []
    try:
        members = cluster.etcdctl(SURVIVOR, "member", "list").splitlines()
    except LabError as error:
        return [str(error)]
    return [] if len(members) > 1 else ["the old servers have not overwritten the restored data"]


def _find_exit(output: str, step: str) -> str:
    """Return the one whole command for this step that the STOP has printed."""
    lines: set[str] = set(re.findall(rf"(?m)^ +(rke2-acceptance restore {step} .*)$", output))
    if len(lines) != 1:
        raise UnexpectedResultError(f"expected one command for `{step}`\n{output}")
    return lines.pop().replace("REASON", "the lab has caused this").replace("=NAME", "=Lab")


def _keep_old_cluster(conflict: _Conflict) -> None:
    """Take the exit through `abandon`, which loses the writes since the reset."""
    operator = conflict.operator
    operator.output = operator.run(_find_exit(operator.output, "abandon"))
    operator.run_action()
    operator.follow("abandon")
    power_cut.require_same_objects(
        present=conflict.before_power_cut | conflict.after_overwrite, absent=conflict.after_reset
    )
    _require_network_passes(operator)


def _restore_again(conflict: _Conflict) -> None:
    """Take the exit through `--replace`, which goes back to the data that was kept."""
    operator = conflict.operator
    operator.run(_find_exit(operator.output, "before"))
    operator.follow()
    require_texts(operator.run_restore("after"), ["The cluster is restored"])
    power_cut.require_same_objects(
        present=conflict.before_power_cut, absent=conflict.after_reset | conflict.after_overwrite
    )
    _require_network_passes(operator)


def _require_network_passes(operator: Operator) -> None:
    """Require that no restore is open, and that a new pod and Service work on every node."""
    require_texts(operator.run_restore("status"), ["No restore is open"])
    operator.run(f"rke2-acceptance network {operator.options}")


_STEPS: Final = {
    "the survivor has been restored once": _restore_once,
    "the old servers overwrite a second restore, and `next` says so": _overwrite,
    "after `--replace`, all API servers agree, and `network` passes": _restore_again,
    "the old servers overwrite another restore, and `next` says so": _overwrite_database,
    "after `abandon`, all API servers agree, and `network` passes": _keep_old_cluster,
}
