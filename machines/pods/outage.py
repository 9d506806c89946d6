"""The `pod-outage` stage: C.6 fails if an agent depends on the stopped server alone."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import yaml

from machines import cluster, dirs, inventory, lab, topology, workers
from machines.container import Container
from machines.pods import causes
from machines.pods.cards import ExpectedCard
from machines.suite import UnexpectedResultError, read_apply_log
from machines.upgrade_playbook import Workstation
lazy from machines.steps import Step
lazy from machines.topology import Machine

_VIP_HOLDER: Final = topology.CONTROL_PLANES[0]
_LEADER: Final = topology.CONTROL_PLANES[1]
_SERVER: Final = topology.CONTROL_PLANES[2]
_AGENT: Final = topology.WORKERS[1]
_TIMEOUT_SECONDS: Final = 400.0
# All six nodes share the host's CPUs, so a server that starts delays the other servers' answers.
_LIMITS: Final = {"outage_watch": inventory.LIMITS["outage_watch"], "sampler_request": 5}
_EXPECTED_CARD: Final = ExpectedCard(
    "run",
    (_AGENT.name,),
    cause=f"  {_AGENT.name} did not renew its Lease while {_SERVER.name} was stopped",
    evidence=f"{_SERVER.address}:6443: connect: connection refused",
)


def verify_outage(directory: Path, step: Step) -> None:
    """Stop the same server with and without a dependent agent, and then the holder of the VIP."""
    with step("real pods: C.6 names an agent that depends on the stopped server"), _pin_agent():
        console = _run_drill(directory / "dependent", _SERVER, status=1)
        causes.require_first_card(console, _EXPECTED_CARD, directory / "dependent")
    for target in (_SERVER, _VIP_HOLDER):
        with step(f"real pods: C.6 passes without {target.name}"):
            _run_drill(directory / target.name, target, status=0)
            _require_facts(directory / target.name, target)
    with step("real pods: the lab recovers from C.6"):
        lab.wait_until_healthy(_TIMEOUT_SECONDS)


@contextmanager
def _pin_agent() -> Iterator[None]:
    """Point the agent at one server. The stand-in has no load balancer to find the others."""
    original = Container(_AGENT).read_file(cluster.CONFIG_PATH)
    try:
        _restart_agent(original.replace(f"//{topology.VIP.ip}:", f"//{_SERVER.address}:"))
        yield
    finally:
        _restart_agent(original)


def _restart_agent(config: str) -> None:
    """Restart the agent with this configuration."""
    agent = Container(_AGENT)
    agent.write_file(cluster.CONFIG_PATH, config, mode=0o600)
    agent.check_output("systemctl", "restart", workers.AGENT_UNIT, timeout=_TIMEOUT_SECONDS)


def _run_drill(directory: Path, target: Machine, *, status: int) -> str:
    """Run C.6 on a healthy lab and return its output, or raise on another exit status."""
    lab.wait_until_healthy(_TIMEOUT_SECONDS)
    # An election can fail keepalived's check on the other servers too. The VIP then moves again
    # when they recover, and the drill rightly fails. So the leader is never the target.
    cluster.make_etcd_leader(Container(_LEADER))
    document = yaml.safe_load(lab.get_inventory_path().read_text())
    document["outage_target"] = target.name
    document["limits"] |= _LIMITS
    path = lab.get_inventory_path().with_name("inventory-outage.yaml")
    dirs.write_private_file(path, yaml.safe_dump(document))
    workstation = Workstation(dirs.make_private_dir(directory), path)
    argv = workstation.build_suite_command(
        "run", "C.6", "--authorize=Machines Lab", f"--reports={directory}"
    )
    with workstation.start("console", argv) as process:
        return process.require_exit(status)


def _require_facts(directory: Path, target: Machine) -> None:
    """Raise `UnexpectedResultError` unless the log says what the drill has exercised."""
    facts: dict[str, Any] = next(
        line["facts"]
        for line in read_apply_log(directory)
        if line["kind"] == "gate" and line["gate"] == "C.6"
    )
    *others, last = sorted(node.name for node in topology.NODES if node != target)
    expected = {
        "stopped server": target.name,
        "etcd member stopped": True,
        "etcd leader stopped": False,
        "VIP moved": target == _VIP_HOLDER,
        "Leases renewed": f"by {', '.join(others)} and {last}",
    }
    observed = {name: facts.get(name) for name in expected}
    if observed != expected:
        raise UnexpectedResultError(f"C.6 recorded {observed}, expected {expected}")
