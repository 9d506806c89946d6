"""The `restore-new-servers` stage: lost servers run before the reset, and are replaced after it."""

import json
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from machines import cluster, health, lab, topology
from machines.errors import LabError
from machines.pods.restore import empty_machines, power_cut, workload
from machines.pods.restore.operator import (
    AUTHORIZE_OPTION,
    REFUSED_STATUS,
    RESET_TITLE,
    create_operator,
)
from machines.pods.restore.power_cut import FIRST_SERVER, SURVIVOR
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError, require_texts
lazy from machines.pods.restore.operator import Operator
lazy from machines.steps import Step

_UPGRADE_CONTROLLER: Final = ("--namespace=system-upgrade", "deployment/system-upgrade-controller")
_PREFIX: Final = "restore-new-servers: "
_LATE_WRITES: Final = 11
_CORRECTION: Final = re.compile(r"(?m)^[ \w]*?(sed -i\S* .*)$")
_HARMFUL_ADVICE: Final = re.compile(r"power (?:it|them) off|--off=|--back=")
_MAX_CORRECTIONS: Final = 4


@dataclass(slots=True)
class _Team:
    """Two operators, and the UIDs of the ConfigMaps that the old servers have written last."""

    operator: Operator
    colleague: Operator
    late_writes: set[str] = field(default_factory=set)


def verify_new_servers(directory: Path, step: Step) -> None:
    """Abandon one restore for the old servers' writes, and end a second one with new machines."""
    with (
        step(f"{_PREFIX}the web pods never restart"),
        create_operator(directory / "operator", SURVIVOR.machine) as operator,
        create_operator(directory / "colleague", SURVIVOR.machine) as colleague,
    ):
        workload.take_snapshot(SURVIVOR.machine)
        with workload.require_same_containers():
            run_until_failure(step, _STEPS, _Team(operator, colleague), _PREFIX)


def _write_before_reset(team: _Team) -> None:
    """Let the lost servers take writes just before the reset, and power them off again."""
    operator = team.operator
    power_cut.power_off_two_servers()
    workload.shorten_arp_timeout()
    power_cut.begin_keeping_data(operator)
    operator.follow(until=RESET_TITLE)
    printed_reset = operator.output
    power_cut.power_on_two_servers()
    team.late_writes = power_cut.write_config_maps(FIRST_SERVER, "late-", _LATE_WRITES)
    require_texts(operator.run_restore("next", status=1), ["may have regained its quorum"])
    power_cut.power_off_two_servers()
    workload.shorten_arp_timeout()
    operator.output = printed_reset
    require_texts(operator.run_action(status=REFUSED_STATUS), ["a lost server has run"])
    require_texts(operator.run_restore("next", status=1), power_cut.SIGHTING_TEXTS)


def _take_over(team: _Team) -> None:
    """Require that a colleague, who has never seen those servers run, gets the same STOP."""
    power_cut.begin_keeping_data(team.colleague)
    require_texts(team.colleague.run_restore("next", status=1), power_cut.SIGHTING_TEXTS)


def _abandon(team: _Team) -> None:
    """Boot the lost servers, follow the STOP's way back, and require that no write is lost."""
    colleague = team.colleague
    options = sorted(set(re.findall(r"--back=[\w-]+", colleague.output)))
    power_cut.power_on_two_servers()
    colleague.run_restore("abandon", *options)
    colleague.run_action()
    colleague.follow("abandon")
    lab.wait_until_healthy(workload.RECOVERY_TIMEOUT_SECONDS)
    power_cut.require_same_objects(present=team.late_writes)
    require_texts(team.operator.run_restore("status"), ["No restore is open"])


def _accept_loss(team: _Team) -> None:
    """Reach the same STOP in a second restore, accept the loss, and run every action."""
    operator = team.operator
    kept = team.late_writes
    operator.forget_inventory()
    _write_before_reset(team)
    power_cut.accept_lost_writes(operator)
    power_cut.restore_on_survivor(operator)
    served = power_cut.list_served_objects(SURVIVOR)
    if problems := power_cut.check_same_objects({"the survivor": served}, kept, team.late_writes):
        raise UnexpectedResultError("\n".join(problems))


def _replace_servers(team: _Team) -> None:
    """Join two empty machines, and end the restore without disturbing etcd."""
    operator = team.operator
    lost = [server.machine.name for server in power_cut.list_old_servers()]
    with workload.probe_continuously("reads of etcd with a quorum", _check_quorum):
        empty_machines.replace_lost_servers([operator.login.home / ".ssh/known_hosts"])
        members = _describe_members()
        _end_restore(operator, lost)
        if (present := _describe_members()) != members:
            raise UnexpectedResultError(f"etcd's members were {members}, and are now {present}")
    names = {node["metadata"]["name"] for node in power_cut.list_survivor_objects("nodes")}
    expected = {*members, *(agent.name for agent in topology.WORKERS)}
    if names != expected:
        raise UnexpectedResultError(f"the Nodes are {sorted(names)}, expected {sorted(expected)}")


def _end_restore(operator: Operator, lost: list[str]) -> None:
    """Declare the lost servers destroyed, and follow the advice until `after` passes."""
    statements = [f"--destroyed={name}: its disk was discarded" for name in lost]
    operator.run_restore("after", *statements, AUTHORIZE_OPTION, status=1)
    for _ in range(_MAX_CORRECTIONS):
        if _HARMFUL_ADVICE.search(" ".join(operator.output.split())):
            raise UnexpectedResultError(f"the advice would stop a new member\n{operator.output}")
        corrections = _CORRECTION.findall(operator.output)
        if not corrections:
            break
        for line in corrections:
            operator.run(line)
        operator.run_restore("after", status=1)
    require_texts(operator.output, ["restore next"])
    operator.follow()
    require_texts(operator.run_restore("after"), ["The cluster is restored", "server-token"])


def _check_quorum() -> list[str]:
    """Return a message unless the survivor's etcd answers a linearizable read."""
    try:
        # The time limit leaves room for an election, which a new member may cause.
        cluster.etcdctl(SURVIVOR, "get", "/lab", "--command-timeout=15s")
    except LabError as error:
        return [str(error)]
    return []


def _describe_members() -> dict[str, list[str]]:
    """Return each server's etcd container, and the UID of its Node. Both must stay the same."""
    nodes = power_cut.list_survivor_objects("nodes")
    uids = {node["metadata"]["name"]: node["metadata"]["uid"] for node in nodes}
    return {
        server.machine.name: [
            uids.get(server.machine.name, "no Node"),
            *workload.list_containers(server.machine, "kube-system", "etcd"),
        ]
        for server in (SURVIVOR, *empty_machines.NEW_SERVERS)
    }


def _require_healthy(team: _Team) -> None:
    """Require that health passes in the operator's log, and that all servers agree."""
    operator = team.operator
    power_cut.require_same_objects()
    # `after` advises restarting operators. If this one ran on the survivor, it has crashed for as
    # long as the API was unavailable, and health would rightly report those restarts.
    for action in ("restart", "status"):
        cluster.kubectl("rollout", action, *_UPGRADE_CONTROLLER, timeout=120.0)
    # RKE2 deletes the records of snapshots that are gone, and its schedule takes new ones.
    cluster.kubectl("delete", "etcdsnapshotfiles", "--all")
    health.take_snapshots([server.machine for server in (SURVIVOR, *empty_machines.NEW_SERVERS)])
    settings = health.build_settings()
    # The host is still busy with the new servers.
    settings["limits"] |= {"command": 60, "etcd": 60}
    operator.write_file("settings.yaml", json.dumps(settings).encode())
    operator.forget_inventory()
    operator.run(f"rke2-acceptance health {operator.options} --inventory=settings.yaml")


_STEPS: Final = {
    "the lost servers take writes before the reset, and `next` remembers it": _write_before_reset,
    "a colleague who takes over is stopped too": _take_over,
    "`abandon --back` keeps those writes": _abandon,
    "in a second restore, `lost-writes` gives up only the latest writes": _accept_loss,
    "two empty machines join, etcd keeps its quorum, and `after` passes": _replace_servers,
    "health passes, and all API servers serve the same objects": _require_healthy,
}
