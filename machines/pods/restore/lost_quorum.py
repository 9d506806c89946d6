"""The `restore` stage: one server is off, one is wiped, and there is one login to the third."""

from pathlib import Path
from typing import Final

from machines import cluster, dirs, health, topology, workstation
from machines.build import build_layers
from machines.console import print_line
from machines.container import Container
from machines.pods.restore import workload
from machines.pods.restore.operator import AUTHORIZE_OPTION, RESET_TITLE, create_operator
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError, require_texts
from machines.upgrade_playbook import Workstation
lazy from machines.pods.restore.operator import Operator
lazy from machines.steps import Step

# Without its data, the first server would found a new cluster. The second has the setting `server`,
# with which RKE2 refuses a reset.
_WIPED: Final = Container(topology.CONTROL_PLANES[0])
_SURVIVOR: Final = topology.CONTROL_PLANES[1]
_OFF: Final = Container(topology.CONTROL_PLANES[2])
_MAX_ACTIONS: Final = 16


def verify_restore(directory: Path, step: Step) -> None:
    """Lose a namespace and two servers, and get everything back."""
    with (
        step("restore: unchanged pods answer through a NodePort throughout, without a restart"),
        create_operator(directory, _SURVIVOR) as operator,
    ):
        operator.snapshot = workload.take_snapshot(_SURVIVOR)
        with workload.require_undisturbed_pods():
            run_until_failure(step, _STEPS, operator, "restore: ")


def _lose_data(operator: Operator) -> None:
    """Delete a namespace, and verify the snapshot from another account than the operator's."""
    workload.lose_data()
    token = dirs.get_state_dir() / workstation.NODE_TOKEN_PATH
    colleague = Workstation(operator.transcript.parent, health.write_health_inventory())
    output = colleague.run_suite("verify", "backup", "verify", f"--token-file={token}")
    require_texts(output, [f"Namespaces deleted since the snapshot: {workload.LOST_NAME}"])


def _begin(operator: Operator) -> None:
    """Lose two servers, and begin the restore from the login to the third."""
    # The stages of a power cut cover a server that boots with RKE2 enabled.
    _OFF.check_output("systemctl", "disable", cluster.SERVER_UNIT)
    _OFF.power_off()
    workload.shorten_arp_timeout()
    _WIPED.check_output("rke2-killall.sh", timeout=120.0)
    _WIPED.check_output("rm", "-rf", workload.DATABASE_DIR)
    operator.run_restore("before", f"--snapshot={operator.snapshot}", AUTHORIZE_OPTION, status=4)
    operator.confirm_draft()
    require_texts(operator.output, ["restore.before.quorum stays FAIL"])


def _restore_two_servers(operator: Operator) -> None:
    """Run every action, and try to start the wiped server out of turn."""
    operator.follow(until=RESET_TITLE)
    if _WIPED.run(["systemctl", "start", cluster.SERVER_UNIT]).returncode == 0:
        raise UnexpectedResultError("the guard let a server without a database start")
    operator.run_action()
    operator.follow()
    print_line(f"  the restore took {len(operator.actions)} actions")
    if len(operator.actions) > _MAX_ACTIONS:
        raise UnexpectedResultError(f"there are too many actions: {operator.actions}")


def _rejoin_third_server(operator: Operator) -> None:
    """Boot the server that was off, and run the actions that let it join."""
    operator.actions.clear()
    _OFF.start(build_layers(real_pods=True))
    _OFF.wait_for_boot()
    operator.run_restore("next", f"--back={_OFF.machine.name}", AUTHORIZE_OPTION)
    operator.run_action()
    operator.follow()
    print_line(f"  the third server took {len(operator.actions)} more actions")
    _OFF.check_output("systemctl", "enable", cluster.SERVER_UNIT)


_STEPS: Final = {
    "the snapshot verifies, and shows the namespace that was deleted since": _lose_data,
    "with one server off and one wiped, `before` begins from one SSH login": _begin,
    f"at most {_MAX_ACTIONS} actions of one line each restore the cluster": _restore_two_servers,
    "the third server rejoins": _rejoin_third_server,
    "`after` passes, the Deployment is back, and a new Service works": workload.require_restored,
}
