"""The `restore-replace` stage: a restore is abandoned, and a reboot interrupts the next one."""

import re
from pathlib import Path
from typing import Final

from machines import cluster, lab, topology
from machines.build import build_layers
from machines.container import Container
from machines.guest import paths
from machines.pods.restore import workload
from machines.pods.restore.operator import AUTHORIZE_OPTION, RESET_TITLE, create_operator
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError, require_texts
lazy from machines.pods.restore.operator import Operator
lazy from machines.steps import Step

_SERVER: Final = Container(topology.CONTROL_PLANES[0])
_BEFORE: Final = (
    *("before", "--snapshot=snapshot", "--token-file=token"),
    *(f"--server={_SERVER.machine.name}", AUTHORIZE_OPTION),
)


def verify_replace(directory: Path, step: Step) -> None:
    """Abandon a restore, interrupt a second one, and replace it with a third."""
    with (
        step("replace: unchanged pods answer through a NodePort throughout, without a restart"),
        create_operator(directory, _SERVER.machine) as operator,
    ):
        operator.snapshot = workload.take_snapshot(_SERVER.machine)
        workload.copy_backup(operator, _SERVER.machine)
        workload.lose_data()
        with workload.require_undisturbed_pods():
            run_until_failure(step, _STEPS, operator, "replace: ")


def _abandon(operator: Operator) -> None:
    """Abandon a restore at the last moment, and require the same members and data as before."""
    members = cluster.etcdctl(_SERVER, "member", "list")
    operator.run_restore(*_BEFORE)
    operator.follow(until=RESET_TITLE)
    operator.follow("abandon")
    if cluster.etcdctl(_SERVER, "member", "list") != members:
        raise UnexpectedResultError("etcd has other members than before the abandoned restore")
    if workload.LOST_NAME in cluster.kubectl("get", "namespaces"):
        raise UnexpectedResultError("the abandoned restore has brought the snapshot's data back")
    lab.wait_until_healthy(workload.RECOVERY_TIMEOUT_SECONDS)


def _reboot_during_reset(operator: Operator) -> None:
    """Cut the server's power while the reset waits for etcd, and require that RKE2 stays down."""
    operator.run_restore(*_BEFORE)
    operator.follow(until=RESET_TITLE)
    # The reset would be over in seconds, so its etcd hangs. The reboot removes this mount.
    _SERVER.write_file("/opt/hanging-etcd", "#!/bin/sh\nexec sleep infinity\n", 0o755)
    _SERVER.check_output("mount", "--bind", "/opt/hanging-etcd", str(paths.PROGRAMS / "etcd"))
    operator.run_action()
    flag = _SERVER.root / paths.RESET_FLAG.relative_to("/")
    _SERVER.wait_until("reset flag", flag.exists, timeout=60.0)
    _SERVER.power_off()
    _SERVER.start(build_layers(real_pods=True))
    _SERVER.wait_for_boot()
    require_texts(operator.run_restore("next", status=1), ["--replace"])
    if (state := cluster.get_unit_state(_SERVER, cluster.SERVER_UNIT)) != "inactive":
        raise UnexpectedResultError(f"RKE2 is {state} after the reboot, expected inactive")


def _replace(operator: Operator) -> None:
    """Restore the same snapshot again, with the option that the STOP has printed."""
    match = re.search(r'--replace="([^:]+):', operator.output)
    if not match:
        raise UnexpectedResultError(f"the STOP names no restore to replace\n{operator.output}")
    operator.run_restore(
        *_BEFORE,
        f"--replace={match[1]}: the server rebooted",
        *("--accept=quorum: all servers are stopped", "--accept=loss: the API is down"),
    )
    operator.follow()


_STEPS: Final = {
    "`abandon` just before the reset leaves the cluster as it was": _abandon,
    "after a reboot during the reset, the guard holds and `next` stops": _reboot_during_reset,
    "`--replace` restores the snapshot again": _replace,
    "`after` passes, the Deployment is back, and a new Service works": workload.require_restored,
}
