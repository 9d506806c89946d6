"""The `restore-late-boot` stage: two servers boot with data that is far ahead of the snapshot."""

from pathlib import Path
from typing import Final

from machines import cluster, tarballs, topology, workers
from machines.console import print_line
from machines.pods.restore import dns_replicas, power_cut, workload
from machines.pods.restore.operator import AUTHORIZE_OPTION, create_operator
from machines.pods.restore.power_cut import SURVIVOR
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError
lazy from machines.pods.restore.operator import Operator
lazy from machines.steps import Step

_PREFIX: Final = "restore-late-boot: "


def verify_late_boot(directory: Path, step: Step) -> None:
    """Restore an old snapshot on one server, and let the other two boot after the last action."""
    steps = _STEPS
    if tarballs.is_real_rke2():
        print_line("left out  agents that follow the old servers, which real ones do not do here")
        steps = {title: run for title, run in _STEPS.items() if run is not _advance_watches}
    with (
        step(f"{_PREFIX}the web pods never restart, and one replica of CoreDNS always answers"),
        create_operator(directory, SURVIVOR.machine) as operator,
        dns_replicas.place_on_consecutive_nodes(),
    ):
        operator.snapshot = workload.take_snapshot(SURVIVOR.machine)
        workload.lose_data()
        old_revision = workload.read_revision(SURVIVOR)
        with workload.require_same_containers(), dns_replicas.require_one_replica_answers():
            run_until_failure(step, steps, operator, _PREFIX)
        revision = workload.read_revision(SURVIVOR)
        print_line(f"  etcd is at revision {revision}, and was at {old_revision} before")
        if revision >= old_revision:
            raise UnexpectedResultError("etcd has caught up, so stale watches could have healed")


def _restore_snapshot(operator: Operator) -> None:
    """Lose two servers, and restore the snapshot from the login to the third."""
    power_cut.power_off_two_servers()
    workload.shorten_arp_timeout()
    operator.run_restore("before", f"--snapshot={operator.snapshot}", AUTHORIZE_OPTION, status=4)
    operator.confirm_draft()
    with workload.require_undisturbed_pods(), dns_replicas.require_restart_in_turn():
        power_cut.restore_on_survivor(operator)


def _advance_watches(_operator: Operator) -> None:
    """Change the old cluster, and wait until the agents have seen its high revision."""
    annotate = ("annotate", "pods", "--selector=app=web", "--overwrite", "seen-by=old-servers")
    cluster.kubectl(workload.NAMESPACE_OPTION, *annotate)
    expose = ("expose", "deployment", "web", "--name=only-on-old-servers", "--port=8080")
    output_option = "--output=jsonpath={.spec.clusterIP}"
    address = cluster.kubectl(workload.NAMESPACE_OPTION, *expose, output_option)
    url = f"http://{address}:8080/group"
    workers.wait_until_passing(
        lambda: [
            problem for agent in topology.WORKERS for problem in workload.check_answers(agent, url)
        ]
    )


def _rejoin(operator: Operator) -> None:
    """Bring the old servers in, and require that CoreDNS is restarted a second time."""
    with dns_replicas.require_restart_in_turn():
        power_cut.rejoin_old_servers(operator)


_STEPS: Final = {
    "the snapshot is restored, and CoreDNS's replicas restart in turn": _restore_snapshot,
    "both old servers boot with RKE2 enabled, and take the VIP": power_cut.boot_old_servers,
    "every agent learns of a Service that only the old servers have": _advance_watches,
    "`next` notices them, they rejoin, and the replicas restart in turn again": _rejoin,
    "`after` passes, and every node works": power_cut.require_every_node_works,
}
