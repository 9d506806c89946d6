"""Five real faults, each of which `rke2-acceptance health` must report as exactly one failure."""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Final

from machines import cluster, health, lab, topology, workers
from machines.container import Container
from machines.errors import LabError
from machines.suite import UnexpectedResultError
lazy from machines.steps import Step

_SERVERS: Final = tuple(Container(machine) for machine in topology.CONTROL_PLANES)
_WORKER: Final = Container(topology.WORKERS[0])
_MOUNT_POINT: Final = f"{cluster.DATA_DIR}/agent/containerd"
_COREDNS_DEPLOYMENT: Final = "rke2-coredns-rke2-coredns"
_ETCD_CONFIG_PATH: Final = f"{cluster.DATA_DIR}/server/db/etcd/config"
_ETCD_QUOTA_BYTES: Final = 48 * 2**20
_FILLER_KEY: Final = "/machines-lab/filler"
_FILLER_BYTES: Final = 2**20


@dataclass(frozen=True, slots=True)
class HealthFault:
    """A fault, the code of the failure that it must cause, and a text in that failure's output.

    Attributes:
        inject: Returns a context manager, inside which the fault is present.
        repair: Repairs the fault by following the advice. It is given a directory for reports.
    """

    name: str
    inject: Callable[[], AbstractContextManager[None]]
    code: str
    text: str
    repair: Callable[[Path], None] | None = None

    def verify(self, directory: Path) -> None:
        """Inject the fault, check how it is reported, and remove it again."""
        with self.inject():
            health.require_one_card(directory / self.name, self.code, self.text)
            if self.repair:
                self.repair(directory / f"{self.name}-advice")
        lab.wait_until_healthy()


@contextmanager
def _scale_coredns_to_zero() -> Iterator[None]:
    """Scale CoreDNS to zero replicas for the duration of the `with` block."""
    scale = ("--namespace=kube-system", "scale", f"deployment/{_COREDNS_DEPLOYMENT}")
    cluster.kubectl(*scale, "--replicas=0")
    try:
        pods = ("--namespace=kube-system", "pods", "--selector=k8s-app=kube-dns")
        _SERVERS[0].wait_until(
            "end of CoreDNS", lambda: not cluster.kubectl("get", *pods), timeout=60
        )
        yield
    finally:
        cluster.kubectl(*scale, "--replicas=2")


@contextmanager
def _refuse_pods() -> Iterator[None]:
    """Create a Deployment whose pods a ResourceQuota rejects, and remove it afterwards."""
    workers.apply_manifest("quota")
    try:
        stuck = ("deployment/refused", "--for=condition=Progressing=false", "--timeout=60s")
        cluster.kubectl("--namespace=no-pods", "wait", *stuck, timeout=70)
        yield
    finally:
        cluster.kubectl("delete", "namespace", "no-pods", timeout=90)


@contextmanager
def _mount_tmpfs(options: str) -> Iterator[None]:
    """Mount a tmpfs with these options on a worker for the duration of the `with` block."""
    _WORKER.check_output("mount", "--mkdir", "-t", "tmpfs", "-o", options, "tmpfs", _MOUNT_POINT)
    try:
        yield
    finally:
        _WORKER.check_output("umount", _MOUNT_POINT)


@contextmanager
def _fill_mount() -> Iterator[None]:
    """Give a worker a completely full file system for the duration of the `with` block."""
    with _mount_tmpfs("size=1M"):
        _WORKER.check_output("fallocate", "--length=1M", f"{_MOUNT_POINT}/filler")
        yield


@contextmanager
def _fill_etcd() -> Iterator[None]:
    """Lower etcd's quota, and rewrite one key until its old revisions raise the alarm."""
    first = _SERVERS[0]
    try:
        _set_etcd_quota(_ETCD_QUOTA_BYTES)
        for _ in range(2 * _ETCD_QUOTA_BYTES // _FILLER_BYTES):
            try:
                cluster.etcdctl(first, "put", _FILLER_KEY, stdin="x" * _FILLER_BYTES)
            except LabError as error:
                if "database space exceeded" not in str(error):
                    raise
                break
        first.wait_until("NOSPACE alarm", lambda: "NOSPACE" in _list_alarms(), timeout=15)
        yield
    finally:
        _set_etcd_quota(0)
        cluster.etcdctl(first, "alarm", "disarm")
        cluster.etcdctl(first, "del", _FILLER_KEY)


def _list_alarms() -> str:
    """Return the output of `etcdctl alarm list` on the first server."""
    return cluster.etcdctl(_SERVERS[0], "alarm", "list")


def _set_etcd_quota(size: int) -> None:
    """Restart one member at a time with this quota. Zero stands for etcd's default."""
    for server in _SERVERS:
        config = json.loads(server.read_file(_ETCD_CONFIG_PATH)) | {"quota-backend-bytes": size}
        server.write_file(_ETCD_CONFIG_PATH, json.dumps(config), mode=0o600)
        server.check_output("systemctl", "restart", "rke2-container@etcd.service", timeout=60)
        # `alarm list` needs a quorum, and unlike `endpoint health` it succeeds during an alarm.
        server.wait_until("etcd member", partial(_has_quorum, server), timeout=60)
    if size:
        lab.wait_until_healthy()


def _has_quorum(server: Container) -> bool:
    """Return whether etcd on the server answers a request that needs a quorum."""
    return "header" in cluster.etcdctl(server, "alarm", "list", "-w", "json")


def _are_leases_fresh() -> bool:
    """Return whether every node has renewed its Lease within the last 15 seconds."""
    output = "--output=jsonpath={.items[*].spec.renewTime}"
    times = cluster.kubectl("--namespace=kube-node-lease", "get", "leases", output).split()
    oldest = min(map(datetime.fromisoformat, times))
    return datetime.now(UTC) - oldest < timedelta(seconds=15)


def _follow_nospace_advice(reports: Path) -> None:
    """Run each command of the advice unchanged, as the SSH user, and check that etcd recovers."""
    findings = json.loads(health.run_health_command(reports, "--format=json").stdout)["findings"]
    steps: list[str] = next(
        (finding["fix"] for finding in findings if finding["check"] == "H7" and finding["fix"]), []
    )
    defragmented = []
    definitions: dict[str, str] = {}
    for match in filter(None, (re.fullmatch(r"on ([^:]+): (.+)", step) for step in steps)):
        node, command = match.groups()
        if command.startswith("etcdctl()"):
            # An operator keeps one shell open, but here each command gets a new one.
            definitions |= dict.fromkeys(node.split(", "), command)
            continue
        script = f"{definitions[node]}\n{command}"
        login = ("runuser", "--login", topology.SSH_USER, "--command", script)
        Container(topology.get_machine(node)).check_output(*login, timeout=120)
        if command.endswith(" defrag"):
            defragmented.append(node)
    if sorted(defragmented) != [machine.name for machine in topology.CONTROL_PLANES]:
        raise UnexpectedResultError(
            f"the advice defragmented {defragmented}, expected each member once"
        )
    lab.wait_until_healthy()
    if alarms := _list_alarms().strip():
        raise UnexpectedResultError(
            f"etcd still has an alarm after the advice was followed: {alarms}"
        )
    # Nodes could not renew their Leases during the alarm, and they retry with a back-off.
    _SERVERS[0].wait_until("a new Lease from every node", _are_leases_fresh, timeout=240)
    health.require_health_passes(reports.with_name(f"{reports.name}-followed"))


FAULTS: Final = (
    HealthFault("coredns-scaled-to-zero", _scale_coredns_to_zero, "H31.no-endpoint", "DNS"),
    HealthFault("quota-refuses-pods", _refuse_pods, "H30.unavailable", "no-pods/refused"),
    HealthFault("mount-full", _fill_mount, "H11.disk", _MOUNT_POINT),
    HealthFault(
        "mount-read-only", partial(_mount_tmpfs, "ro,size=1M"), "H11.read-only", _MOUNT_POINT
    ),
    HealthFault("etcd-nospace", _fill_etcd, "H7.nospace", "NOSPACE", _follow_nospace_advice),
)


def verify_health_faults(directory: Path, step: Step) -> None:
    """Check that a healthy lab is green, and then check each fault. `step` counts the results."""
    with step("health: the lab is green before the faults"):
        health.start_lab_for_health_runs()
        health.require_health_passes(directory / "health-before-faults")
    for fault in FAULTS:
        with step(f"health: {fault.name} causes one failure, {fault.code}"):
            fault.verify(directory)
