"""The traces that months of ordinary use leave on a healthy cluster. No gate may fail for them."""

from datetime import timedelta

from rke2_acceptance.lab.api.objects import (
    KubeObject,
    apply_merge_patch,
    format_timestamp,
)
from rke2_acceptance.lab.cluster import kubelet
from rke2_acceptance.lab.components.ceph import tofu
from rke2_acceptance.lab.components.ceph.network import MONITOR_PORTS
from rke2_acceptance.lab.components.cilium.cilium import iterate_cilium_pods
from rke2_acceptance.lab.components.preconditions.bastion import get_checkout_dir
from rke2_acceptance.lab.faults.registry import fault
from rke2_acceptance.lab.model.host import JournalEntry
from rke2_acceptance.lab.model.world import SERVER_UNIT, World

_AGED_KINDS = ("Node", "Pod", "Deployment", "ReplicaSet", "DaemonSet", "StatefulSet")
_OLD_TEMPLATE_HASH = "5d8f7c6b4"


@fault("cluster-age", "the nodes and their workloads were created this many days ago")
def inject_cluster_age(world: World, days: int = 120) -> None:
    """Backdate the nodes, the pods and their controllers."""
    created = format_timestamp(world.seed.created_at - timedelta(days=days))
    for kind in _AGED_KINDS:
        for item in world.objects.select(kind):
            item["metadata"]["creationTimestamp"] = created
            status = item.get("status", {})
            if "startTime" in status:
                status["startTime"] = created
            for container in status.get("containerStatuses", ()):
                if "running" in container["state"]:
                    container["state"]["running"]["startedAt"] = created
            world.objects.put(item)


@fault("past-reboot", "every node was rebooted this many days ago, which restarted its containers")
def inject_past_reboot(world: World, days: int = 9) -> None:
    """Add one restart to every running container."""
    for node in world.objects.select("Node"):
        kubelet.record_past_reboot(world, node, world.seed.created_at - timedelta(days=days))


@fault("past-warnings", "RKE2 and Cilium logged warnings and errors this many days ago")
def inject_past_warnings(world: World, days: int = 9) -> None:
    """Add the lines that a short outage of the API leaves in the logs."""
    time = world.seed.created_at - timedelta(days=days)
    timestamp = format_timestamp(time)
    for host in world.control_planes:
        line = f'time="{timestamp}" level=error msg="Failed to check local etcd status: EOF"'
        host.journal.insert(0, JournalEntry(time, SERVER_UNIT, "rke2", 1204, line))
    for pod in iterate_cilium_pods(world.objects, "cilium"):
        line = f'time={timestamp} level=warn msg="Heartbeat timed out, restarting connections"'
        world.containers.get_or_create(world, pod, "cilium-agent").append_log_line(line, time)


@fault("past-drops", "every Cilium agent has dropped some packets for an unexpected reason")
def inject_past_drops(world: World, packets: int = 17) -> None:
    """Raise the counter that the connectivity test expects to be zero."""
    for machine in world.layout.nodes:
        world.flows.unexpected_drops[machine.name] += packets


@fault("past-rollouts", "every Deployment has an old ReplicaSet without replicas")
def inject_past_rollouts(world: World) -> None:
    """Add the ReplicaSet of an earlier revision to each Deployment."""
    for replica_set in world.objects.select("ReplicaSet"):
        deployment = replica_set["metadata"]["name"].rpartition("-")[0]
        labels = {"pod-template-hash": _OLD_TEMPLATE_HASH}
        patch = {
            "metadata": _build_identity(world, f"{deployment}-{_OLD_TEMPLATE_HASH}")
            | {"labels": labels},
            "spec": {
                "replicas": 0,
                "selector": {"matchLabels": labels},
                # With the current template, the controller would scale this ReplicaSet up again.
                "template": {"metadata": {"labels": labels, "annotations": {"revision": "old"}}},
            },
            "status": {"replicas": 0, "readyReplicas": None, "availableReplicas": None},
        }
        world.objects.put(apply_merge_patch(replica_set, patch))


@fault("past-evictions", "every Deployment has an evicted and a completed pod, both replaced")
def inject_past_evictions(world: World, days: int = 30) -> None:
    """Add the finished pods that node pressure and a graceful node shutdown leave behind.

    Kubernetes deletes such pods only once a cluster has 12,500 of them.
    """
    time = format_timestamp(world.seed.created_at - timedelta(days=days))
    pods_by_replica_set = {
        owner["name"]: pod
        for pod in world.objects.select("Pod")
        for owner in pod["metadata"].get("ownerReferences", ())
        if owner["kind"] == "ReplicaSet" and pod["status"]["phase"] == "Running"
    }
    for name, pod in pods_by_replica_set.items():
        evicted = _build_finished_pod(world, pod, f"{name}-2b2b2", time, exit_code=137)
        evicted["status"]["reason"] = "Evicted"
        evicted["status"]["message"] = "The node was low on resource: ephemeral-storage."
        world.objects.put(evicted)
        world.objects.put(_build_finished_pod(world, pod, f"{name}-2c2c2", time, exit_code=0))


def _build_finished_pod(
    world: World, pod: KubeObject, name: str, time: str, *, exit_code: int
) -> KubeObject:
    """Return a copy of a pod whose containers exited at that time."""
    reason = "ContainerStatusUnknown" if exit_code else "Completed"
    state = {"terminated": {"exitCode": exit_code, "reason": reason, "finishedAt": time}}
    status = {
        "phase": "Failed" if exit_code else "Succeeded",
        "conditions": [
            {"type": kind, "status": "False", "lastTransitionTime": time}
            for kind in ("Ready", "ContainersReady")
        ],
        "containerStatuses": [
            container | {"ready": False, "started": False, "state": state}
            for container in pod["status"]["containerStatuses"]
        ],
    }
    return apply_merge_patch(pod, {"metadata": _build_identity(world, name), "status": status})


def _build_identity(world: World, name: str) -> KubeObject:
    """Return the name and the UID for a copy of an object."""
    return {"name": name, "uid": world.seed.derive_uuid("past", name)}


@fault("tofu-plan-untracked", "the saved plan is an untracked file in the checkout on ops01")
def inject_untracked_plan(world: World) -> None:
    """Save the plan where the manual says, in a repository that does not ignore it."""
    checkout = get_checkout_dir(world)
    if repository := world.operations.repositories.get((world.bastion.name, checkout)):
        path = tofu.get_plan_path(world)
        owner = world.bastion.machine.user
        world.bastion.files.add_file(path, tofu.build_plan_file(world), 0o600, owner)
        repository.changes.append(f"?? {path.removeprefix(f'{checkout}/')}")


@fault("tools-in-home", "argocd is in ~/bin like the other tools, which only a login shell finds")
def inject_tools_in_home(world: World) -> None:
    """Move argocd out of the default PATH, and add ~/bin to the PATH of login shells."""
    files = world.bastion.files
    machine = world.bastion.machine
    files.add_file(f"{machine.home}/.profile", b'PATH="$HOME/bin:$PATH"\n', owner=machine.user)
    if files.exists("/usr/local/bin/argocd"):
        files.move("/usr/local/bin/argocd", f"{machine.home}/bin/argocd")


@fault("ceph-monitors", "Ceph has these monitors, and the inventory lists them")
def inject_ceph_monitors(world: World, addresses: list[str]) -> None:
    """Replace the lab's single monitor."""
    world.ceph_lan.monitor_ports = {address: set(MONITOR_PORTS) for address in addresses}
