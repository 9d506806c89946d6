"""Runs `rke2-acceptance network` on real pods: healthy, under real faults, and killed."""

import json
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from machines import cluster, health, topology
from machines.console import print_line
from machines.container import Container
from machines.pods import stage
from machines.pods.cluster import list_objects
from machines.suite import UnexpectedResultError, find_json_object
from machines.upgrade_playbook import Workstation
lazy from machines.steps import Step

_NODE: Final = topology.WORKERS[1]
_PEER: Final = topology.WORKERS[2]
_TEST_LABEL: Final = "--selector=rke2-acceptance/test=network"
_TIMEOUT_SECONDS: Final = 300.0
_SMALL_MTU: Final = 1300
_FULL_MTU: Final = 1500
_DROP_ONE_IN_TEN_RULE: Final = f"numgen random mod 10 == 0 {stage.DROP_OVERLAY_RULE}"
_REPETITIONS: Final = 3
"""How often a run is repeated if chance has a part in its result."""


@dataclass(frozen=True, slots=True)
class NetworkFault:
    """A real fault, and the only finding that it may cause.

    Attributes:
        inject: Returns a context manager during whose block the fault exists.
        identifier: The start of the finding's id, which has its code and its nodes.
        texts: What the finding must say.
    """

    description: str
    inject: Callable[[], AbstractContextManager[None]]
    identifier: str
    texts: tuple[str, ...]


@contextmanager
def _change_node(change: str, undo: str) -> Iterator[None]:
    """Run one shell command on the faulty node before the block, and another after it."""
    container = Container(_NODE)
    try:
        container.check_output("sh", "-c", change)
        yield
    finally:
        container.check_output("sh", "-c", undo)


def _lower_mtu() -> AbstractContextManager[None]:
    """Lower the MTU of the node's interface below what the overlay needs."""
    return _change_node(f"ip link set eth0 mtu {_SMALL_MTU}", f"ip link set eth0 mtu {_FULL_MTU}")


def _turn_forwarding_off() -> AbstractContextManager[None]:
    """Turn forwarding off once. The CNI plugin turns it on again when it creates a pod."""
    path = "/proc/sys/net/ipv4/ip_forward"
    return _change_node(f"echo 0 >{path}", f"echo 1 >{path}")


def _keep_forwarding_off() -> AbstractContextManager[None]:
    """Turn forwarding off again and again, as a configuration agent would."""
    path = "/proc/sys/net/ipv4/ip_forward"
    return _change_node(
        f"systemd-run --unit=no-forwarding sh -c 'while :; do echo 0 >{path}; sleep 0.2; done'",
        f"systemctl stop no-forwarding; echo 1 >{path}",
    )


def _remove_service_rules() -> AbstractContextManager[None]:
    """Flush the rules of all Services, and pause kube-proxy, which would write them again."""
    return _change_node(
        "pkill -STOP -x kube-proxy && iptables-save -t nat >/run/nat.rules && "
        "iptables -t nat -F KUBE-SERVICES",
        "iptables-restore </run/nat.rules; pkill -CONT -x kube-proxy",
    )


def _get_dns_pod() -> dict[str, Any]:
    """Return the first CoreDNS pod."""
    return list_objects("pods", "--namespace=kube-system", "--selector=k8s-app=kube-dns")[0]


def _list_faults() -> list[NetworkFault]:
    """Return the faults."""
    dns_pod = _get_dns_pod()
    dns_node = topology.get_machine(dns_pod["spec"]["nodeName"])
    drop_dns = f"ip daddr {dns_pod['status']['podIP']} udp dport 53 drop"
    drop_from_peer = f"ip saddr {_PEER.address} {stage.DROP_OVERLAY_RULE}"
    return [
        NetworkFault(
            "the overlay's port blocked on one node",
            lambda: stage.filter_packets(_NODE, "input", stage.DROP_OVERLAY_RULE),
            f"network.blocked {_NODE.name}",
            (f"nothing reaches pods on {_NODE.name}, although its host answers", "UDP 8472"),
        ),
        NetworkFault(
            "the overlay blocked in one direction",
            lambda: stage.filter_packets(_NODE, "input", drop_from_peer),
            f"network.blocked {_NODE.name}, {_PEER.name}",
            (f"nothing from pods on {_PEER.name} reaches pods on {_NODE.name}", "UDP 8472"),
        ),
        NetworkFault(
            "an MTU that is too small",
            _lower_mtu,
            f"network.mtu {_NODE.name}",
            (f"eth0 on {_NODE.name} has MTU {_SMALL_MTU}",),
        ),
        NetworkFault(
            "forwarding that is kept off",
            _keep_forwarding_off,
            f"network.forwarding {_NODE.name}",
            ("net.ipv4.ip_forward is 0",),
        ),
        NetworkFault(
            "forwarding that was turned off once",
            _turn_forwarding_off,
            f"network.forwarding {_NODE.name}",
            ("net.ipv4.ip_forward was 0",),
        ),
        NetworkFault(
            "missing rules of kube-proxy",
            _remove_service_rules,
            f"network.services {_NODE.name}",
            ("Services do not work", "kube-proxy"),
        ),
        NetworkFault(
            "a CoreDNS pod that does not answer",
            lambda: stage.filter_packets(dns_node, "forward", drop_dns),
            f"network.dns-pod {dns_node.name}",
            (dns_pod["metadata"]["name"],),
        ),
        NetworkFault(
            "dropped TCP",
            lambda: stage.filter_packets(_NODE, "forward", "meta l4proto tcp drop"),
            f"network.tcp {_NODE.name}",
            ("although UDP works",),
        ),
    ]


def _build_command(workstation: Workstation) -> list[str]:
    """Return the command that runs the network test."""
    return workstation.build_suite_command("network", "--format=json")


def _run_network(directory: Path, name: str, status: int) -> dict[str, Any]:
    """Run the test and return its result. It must exit with this status and leave nothing."""
    workstation = Workstation(directory, health.write_health_inventory())
    with workstation.start(name, _build_command(workstation)) as process:
        output = process.require_exit(status, _TIMEOUT_SECONDS)
    if remaining := list_objects("namespaces", _TEST_LABEL):
        raise UnexpectedResultError(f"{remaining[0]['metadata']['name']} was not removed")
    return find_json_object(output)


def _require_healthy(directory: Path, name: str) -> None:
    """Require that every pair of nodes is tested and passes, and print how long that took."""
    result = _run_network(directory, name, 0)
    statuses = [cell["status"] for cell in result["matrix"]["paths"]]
    count = len(topology.NODES)
    if result["findings"] or statuses != ["passed"] * (count * (count - 1)):
        raise UnexpectedResultError(f"findings: {result['findings']}; paths: {statuses}")
    print_line(f"  the network test took {result['duration_seconds']:.0f} s")


def _verify_fault(directory: Path, fault: NetworkFault, step: Step) -> None:
    """Require that the fault gives exactly its finding."""
    with step(f"real pods: network names {fault.description}"):
        with fault.inject():
            findings = _run_network(directory, fault.description.replace(" ", "-"), 1)["findings"]
        identifiers = [finding["id"] for finding in findings]
        if identifiers != [fault.identifier]:
            raise UnexpectedResultError(f"found {identifiers}, expected {fault.identifier}")
        if missing := [text for text in fault.texts if text not in json.dumps(findings)]:
            raise UnexpectedResultError(f"the finding does not say {missing}: {findings}")


def verify_healthy(directory: Path, step: Step) -> None:
    """Run the test on the healthy cluster."""
    with step("real pods: network passes"):
        _require_healthy(directory, "healthy")


def _verify_loss(directory: Path, step: Step, number: int) -> None:
    """Require that the test names a node that drops a tenth of the overlay's incoming packets."""
    fault = NetworkFault(
        f"10 percent loss in run {number}",
        lambda: stage.filter_packets(_NODE, "input", _DROP_ONE_IN_TEN_RULE),
        f"network.loss {_NODE.name}",
        (),
    )
    _verify_fault(directory, fault, step)


def _verify_under_load(directory: Path, step: Step, number: int) -> None:
    """Require that the test does not mistake a busy host for a faulty network."""
    name = f"real pods: network passes beside two busy loops in run {number}"
    with step(name), _run_busy_loop(), _run_busy_loop():
        _require_healthy(directory, f"busy-{number}")


@contextmanager
def _run_busy_loop() -> Iterator[None]:
    """Keep one of the host's cores busy during the block."""
    argv = ["setpriv", "--pdeathsig", "KILL", "--", "sh", "-c", "while :; do :; done"]
    # The kernel may share the CPU between sessions, so the loop competes with the nodes only if
    # it has a session of its own, as they do.
    with subprocess.Popen(argv, start_new_session=True) as loop:
        try:
            yield
        finally:
            loop.kill()


def verify_all(directory: Path, step: Step) -> None:
    """Run the test under every fault, under load, with a cordoned node, and after a killed run."""
    for fault in _list_faults():
        _verify_fault(directory, fault, step)
    for number in range(1, _REPETITIONS + 1):
        _verify_loss(directory, step, number)
        _verify_under_load(directory, step, number)
    with step("real pods: network passes on a cordoned node, and cleans up after a killed run"):
        _kill_run_with_pods(directory)
        cluster.kubectl("cordon", _NODE.name)
        try:
            _require_healthy(directory, "cordoned")
        finally:
            cluster.kubectl("uncordon", _NODE.name)


def _kill_run_with_pods(directory: Path) -> None:
    """Start the test, and kill it with SIGKILL as soon as it has created a pod."""
    workstation = Workstation(directory, health.write_health_inventory())
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    with workstation.start("killed", _build_command(workstation)) as process:
        while not list_objects("pods", "--all-namespaces", _TEST_LABEL):
            if process.child.poll() is not None or time.monotonic() > deadline:
                raise UnexpectedResultError(f"no test pod was seen; see {process.output}")
            time.sleep(0.2)
    if not list_objects("namespaces", _TEST_LABEL):
        raise UnexpectedResultError("the killed run left nothing for the next one to remove")
