"""The `keep-data` stages: two servers lose power, and the cluster keeps the third one's data."""

import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from machines import cluster
from machines.console import print_line
from machines.pods.restore import power_cut, workload
from machines.pods.restore.operator import REFUSED_STATUS, RESET_TITLE, create_operator
from machines.pods.restore.power_cut import SURVIVOR
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError, require_texts
lazy from machines.pods.restore.operator import Operator
lazy from machines.steps import Step

_LATE_WRITES: Final = 20


def verify_keep_data(directory: Path, step: Step, *, kills_etcd: bool) -> None:
    """Keep the survivor's data, although it also has a snapshot, and bring the others back."""
    prefix = f"{directory.name}: "
    served: dict[str, str] = {}
    steps: dict[str, Callable[[Operator], None]]
    # Old servers that boot can interrupt a Service, so only the stage without them probes one.
    if kills_etcd:
        recover = partial(_keep_data, served)
        steps = {"`--keep-data` recovers, and a NodePort answers throughout": recover}
    else:
        steps = {
            "`--keep-data` begins after a power cut": partial(_begin, served, kills_etcd=False),
            "`next` stops for old servers that only the reset's script saw": _boot_before_reset,
            "the loss of their writes is accepted": power_cut.accept_lost_writes,
            "the survivor recovers": power_cut.restore_on_survivor,
        }
    steps |= {
        "every object from a second before the power cut exists": partial(_require_kept, served),
        "both old servers boot with RKE2 enabled, and take the VIP": power_cut.boot_old_servers,
        "`next` notices them, and they rejoin": power_cut.rejoin_old_servers,
        "`after` passes, and every node works": power_cut.require_every_node_works,
        "every one of those objects still exists": partial(_require_kept, served),
    }
    with (
        step(f"{prefix}the web pods answer throughout, and never restart"),
        create_operator(directory, SURVIVOR.machine) as operator,
    ):
        workload.take_snapshot(SURVIVOR.machine)
        with workload.require_pods_answer():
            run_until_failure(step, steps, operator, prefix)


def _cut_power(*, kills_etcd: bool) -> dict[str, str]:
    """Write objects that no snapshot has, cut the power, and return what the survivor served."""
    (etcd,) = workload.list_containers(SURVIVOR.machine, "kube-system", "etcd")
    power_cut.write_config_maps(power_cut.FIRST_SERVER, "late-", _LATE_WRITES)
    served = power_cut.list_served_objects(SURVIVOR)
    time.sleep(1)
    power_cut.power_off_two_servers()
    if kills_etcd:
        # A running kubelet would start etcd again, which would then replay its write-ahead log.
        SURVIVOR.check_output("systemctl", "stop", cluster.SERVER_UNIT)
        SURVIVOR.check_output(*workload.RUNC_COMMAND.split(), "kill", etcd, "KILL")
    workload.shorten_arp_timeout()
    return served


def _begin(served: dict[str, str], operator: Operator, *, kills_etcd: bool) -> None:
    """Record the objects in `served`, cut the power, and begin from the login to the survivor."""
    served.update(_cut_power(kills_etcd=kills_etcd))
    power_cut.begin_keeping_data(operator)


def _boot_before_reset(operator: Operator) -> None:
    """Let the old servers take writes after the reset was printed, and go off before `next`."""
    operator.follow(until=RESET_TITLE)
    power_cut.power_on_two_servers()
    power_cut.write_config_maps(power_cut.FIRST_SERVER, "unseen-", _LATE_WRITES)
    require_texts(operator.run_action(status=REFUSED_STATUS), ["etcd runs on"])
    power_cut.power_off_two_servers()
    workload.shorten_arp_timeout()
    require_texts(operator.run_restore("next", status=1), power_cut.SIGHTING_TEXTS)


def _keep_data(served: dict[str, str], operator: Operator) -> None:
    """Cut the power, kill the survivor's etcd, and recover while a Service is probed."""
    with workload.require_undisturbed_pods():
        _begin(served, operator, kills_etcd=True)
        power_cut.restore_on_survivor(operator)


def _require_kept(served: dict[str, str], _operator: Operator) -> None:
    """Require that the survivor serves each of these objects with the same UID."""
    present = power_cut.list_served_objects(SURVIVOR)
    if lost := [name for uid, name in served.items() if uid not in present]:
        raise UnexpectedResultError(f"these objects were lost: {', '.join(lost)}")
    print_line(f"  all {len(served)} objects exist")
