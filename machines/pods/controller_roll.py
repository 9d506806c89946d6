"""What the `controller` stage does as the operator, and how it observes the nodes itself."""

import json
import re
import shlex
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field
from typing import Any, Final

from machines import cluster, dirs, gobuild, health, topology, workers
from machines.commands import format_tail
from machines.container import Container
from machines.errors import LabError
from machines.pods.cluster import list_objects
from machines.pods.layer import BUSYBOX_IMAGE
from machines.suite import UnexpectedResultError, require_texts
lazy from machines.topology import Machine
lazy from machines.upgrade_playbook import Process, Workstation

TARGET: Final = topology.POD_LAB_UPGRADE_VERSION
RELEASE_LABEL: Final = "rke2-acceptance/upgrade"
IN_NAMESPACE: Final = "--namespace=system-upgrade"
_PLANS: Final = dirs.PROJECT_ROOT / "docs" / "examples" / "plans.yaml"
_WATCH: Final = ("upgrade", "watch", "--authorize=Machines Lab")
_WAIT_SECONDS: Final = 600.0
_QUIET_SECONDS: Final = 10.0
"""How long nothing must happen. The controller starts a job within about two seconds."""


@dataclass
class Operator:
    """Runs the suite's commands and edits the Plans, as the manual describes.

    Attributes:
        roll_id: The id of the open roll.
        continue_command: The command with which `watch` is started, which is the one that it has
            printed most recently.
    """

    workstation: Workstation
    roll_id: str = ""
    continue_command: list[str] = field(default_factory=list)

    def open_roll(self, name: str, *options: str) -> None:
        """Run `upgrade before`, and apply the manual's Plans for the new roll."""
        self.workstation.run_suite(name, "upgrade", "before", f"--to={TARGET}", *options)
        self.roll_id = self.workstation.read_status()["id"]
        self.continue_command = self.workstation.build_suite_command(*_WATCH)
        text = _PLANS.read_text().replace("ROLL_ID", self.roll_id)
        text = re.sub(r"(?m)^(  version:) .*", rf"\1 {TARGET}", text)
        cluster.kubectl("apply", "--filename=-", stdin=text)

    def start_watch(self, name: str, *options: str) -> AbstractContextManager[Process]:
        """Start `upgrade watch --authorize`, with its output in the file `<name>.txt`."""
        return self.workstation.start(name, [*self.continue_command, *options])

    def require_watch_stops(self, name: str, texts: Iterable[str], *options: str) -> str:
        """Run `watch`, require exit 1 with these texts, and return what it has printed."""
        with self.start_watch(name, *options) as process:
            output = process.require_exit(1)
        require_texts(output, texts)
        command = re.findall(r"rke2-acceptance upgrade watch .*", output)[-1]
        self.continue_command = shlex.split(command)
        return output

    def require_statuses(self, *first: str) -> None:
        """Raise unless the first nodes of the roll have these statuses, and the rest is pending."""
        expected = [*first, *["pending"] * (len(topology.NODES) - len(first))]
        nodes = self.workstation.read_status()["nodes"]
        if list(nodes.values()) != expected:
            raise UnexpectedResultError(f"the nodes are {nodes}, expected {expected}")

    @contextmanager
    def short_waits(self) -> Iterator[None]:
        """Shorten the time for which the suite waits for a pod or a budget during the block."""
        health.write_health_inventory({"roll_recovery": 20})
        try:
            yield
        finally:
            health.write_health_inventory()


def run_kubectl_advice(output: str) -> str:
    """Run the kubectl commands of the card that the suite printed last, and return their output."""
    card = output.rpartition("\nSTOP")[2]
    commands = re.findall(r"\bkubectl (.*)", card)
    if not commands:
        raise UnexpectedResultError(f"there is no kubectl command in\n{format_tail(output, 40)}")
    return "".join(cluster.kubectl(*shlex.split(command)) for command in commands)


def edit_plan(name: str, **spec: object) -> None:
    """Merge the fields into the spec of a Plan. None removes a field."""
    patch = json.dumps({"spec": spec})
    cluster.kubectl(IN_NAMESPACE, "patch", "plan", name, "--type=merge", f"--patch={patch}")


@contextmanager
def keep_pod_pending(machine: Machine, plan: str) -> Iterator[None]:
    """Run a pod on the node during the block, which the anti-affinity of the Plan's pods avoids."""
    spec = {"nodeName": machine.name, "terminationGracePeriodSeconds": 0, "hostNetwork": True}
    cluster.kubectl(
        *(IN_NAMESPACE, "run", "obstacle", f"--image={BUSYBOX_IMAGE}"),
        f"--labels=upgrade.cattle.io/plan={plan}",
        f"--overrides={json.dumps({'spec': spec})}",
        *("--", "sleep", "inf"),
    )
    try:
        yield
    finally:
        cluster.kubectl(IN_NAMESPACE, "delete", "pod", "obstacle")


def list_job_objects(kind: str, machine: Machine) -> list[dict[str, Any]]:
    """Return the controller's `jobs` or `pods` for a node."""
    return list_objects(kind, IN_NAMESPACE, f"--selector=upgrade.cattle.io/node={machine.name}")


def list_released() -> list[str]:
    """Return the names of the nodes that have the release label."""
    nodes = list_objects("nodes", f"--selector={RELEASE_LABEL}")
    return [node["metadata"]["name"] for node in nodes]


def wait_for(description: str, condition: Callable[[], object], watch: Process | None) -> None:
    """Wait until the condition holds, and raise if the running `watch` ends first."""

    def check() -> list[str]:
        if watch and watch.child.poll() is not None:
            output = format_tail(watch.output.read_text(), 60)
            raise UnexpectedResultError(f"`watch` ended before {description}\n{output}")
        try:
            return [] if condition() else [f"still waiting until {description}"]
        except LabError as error:
            # The server that kubectl uses may be restarting.
            return [str(error)]

    workers.wait_until_passing(check, _WAIT_SECONDS)


def _read_running_versions(machine: Machine) -> dict[str, str]:
    """Return the version that each running program of the node was built with.

    Kubernetes' programs are told to report RKE2's version, so their executables are asked instead.
    """
    is_server = machine in topology.CONTROL_PLANES
    programs = ("rke2", "kubelet", *(gobuild.STATIC_POD_PROGRAMS if is_server else ("kube-proxy",)))
    script = 'for pid in $(pidof "$0"); do "/proc/$pid/exe" --version; done'
    container = Container(machine)
    return {name: container.check_output("sh", "-c", script, name) for name in programs}


def require_version(machines: Iterable[Machine], version: str) -> None:
    """Raise unless every running program of each node is of this version of RKE2's Kubernetes."""
    expected = {version.partition("+")[0]}
    for machine in machines:
        versions = _read_running_versions(machine)
        if any(set(re.findall(r"v1\.\d+\.\d+", text)) != expected for text in versions.values()):
            raise UnexpectedResultError(f"{machine.name} runs {versions}, expected {version}")


def require_nothing_starts(machines: Iterable[Machine]) -> None:
    """Wait for a moment, and raise if one of the nodes has a label or a job, or was changed."""
    time.sleep(_QUIET_SECONDS)
    released = list_released()
    for machine in machines:
        leftovers = [*list_job_objects("jobs", machine), *list_job_objects("pods", machine)]
        if leftovers or machine.name in released:
            names = [item["metadata"]["name"] for item in leftovers]
            raise UnexpectedResultError(f"{machine.name} has the label, or these objects: {names}")
        require_version([machine], topology.POD_LAB_VERSION)
