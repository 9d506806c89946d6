"""The steps in which a starting RKE2 moves each layer of a node to the version of its binary.

`servers` takes them with delays in between, and `start_at_once` takes them immediately.
"""

import re
from collections.abc import Iterable
from datetime import datetime

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster.pod_status import get_container_statuses
from rke2_acceptance.lab.components.etcd.listeners import read_settings
from rke2_acceptance.lab.components.pods.objects import build_pod, derive_manifest_hash
from rke2_acceptance.lab.components.rolls import charts, registry
from rke2_acceptance.lab.contents.stock_settings import STOCK_SETTINGS
from rke2_acceptance.lab.contents.workloads import Workloads
from rke2_acceptance.lab.model.filesystem import FileEntry, FileType
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.layout import MachineRole
from rke2_acceptance.lab.model.versions import (
    get_bundled_etcd_version,
    get_static_pod_image,
    parse_version,
)
from rke2_acceptance.lab.model.world import AGENT_UNIT, SERVER_UNIT, World

CLOUD_CONTROLLER = "cloud-controller-manager"
_EXTERNAL_PROVIDER = re.compile(r"cloud-provider-name\W+external\b")
_MANIFEST = """\
apiVersion: v1
kind: Pod
metadata:
  labels:
    component: {name}
    tier: control-plane
  name: {name}
  namespace: kube-system
  uid: {uid}
spec:
  containers:
  - command:
    - {name}
    image: {image}
    name: {name}
    resources:
      requests:
        cpu: {cpu}
        memory: {memory}
  hostNetwork: true
  priorityClassName: system-cluster-critical
"""


def get_rke2_unit(host: Host) -> str:
    """Return the name of the unit that runs RKE2 on the node."""
    return SERVER_UNIT if host.machine.role is MachineRole.CONTROL_PLANE else AGENT_UNIT


def get_binary_path(host: Host) -> str:
    """Return the path of the rke2 binary."""
    return f"{host.machine.paths.prefix}/bin/rke2"


def build_binary_content(version: str) -> bytes:
    """Return what a copy of the rke2 binary contains: a script that prints its version."""
    return f'#!/bin/sh\necho "rke2 version {version} (c4f306e6)"\n'.encode()


def add_binary(host: Host) -> None:
    """Create the rke2 binary, whose content follows the installed version."""
    entry = FileEntry(
        FileType.FILE,
        0o755,
        content=lambda: build_binary_content(host.rke2.binary),
        program="rke2",
        size=104_857_600,
    )
    host.files.put(get_binary_path(host), entry)


def list_static_pods(world: World, host: Host) -> list[str]:
    """Return the names of the node's static pods, without the node's name."""
    machine = host.machine
    is_present = {
        "etcd": machine.runs_etcd,
        "kube-apiserver": machine.runs_api_server,
        "kube-controller-manager": machine.runs_api_server,
        "kube-scheduler": machine.runs_api_server,
        CLOUD_CONTROLLER: runs_cloud_controller(world, host),
        "kube-proxy": world.layout.has(Part.KUBE_PROXY),
    }
    return [name for name in is_present if is_present[name]]


def runs_cloud_controller(world: World, host: Host) -> bool:
    """Return whether the running version starts RKE2's own cloud controller on the node."""
    if host.machine.role is not MachineRole.CONTROL_PLANE:
        return False
    release = parse_version(host.rke2.process)[1:3]
    yields_to_provider = (36, 6) <= release < (37, 0) or release >= (37, 2)
    return not (yields_to_provider and _EXTERNAL_PROVIDER.search(read_settings(world, host)))


def needs_new_pods(host: Host) -> bool:
    """Return whether the next start replaces the static pods, even if they are running."""
    rke2 = host.rke2
    is_forced = host.files.exists(f"{host.data_dir}/force-restart")
    return rke2.replaces_pods or rke2.has_new_binary or is_forced


def start_process(world: World, host: Host, unit: str, now: datetime) -> None:
    """Run the binary that is on disk as the unit's new main process."""
    pid = 4711 + 37 * host.rke2.start_count
    host.rke2.start_count += 1
    host.rke2.process = host.rke2.binary
    host.units[unit] = host.units[unit].as_running(now, pid)
    link_process(host)
    for hook in registry.STARTING_HOOKS:
        hook(world, host)


def link_process(host: Host, target: str = "") -> None:
    """Point `/proc/PID/exe` of the running RKE2 to the target, which is by default its binary."""
    if (unit := host.units.get(get_rke2_unit(host))) and unit.pid:
        link = FileEntry(FileType.LINK, 0o777, target=target or get_binary_path(host))
        host.files.put(f"/proc/{unit.pid}/exe", link)


def extract_runtime(world: World, host: Host) -> None:
    """Extract the runtime of the running version, and point the link `bin` to it."""
    version = host.rke2.process
    tag = f"{version.replace('+', '-')}-{world.seed.derive_hex('runtime', version, digits=12)}"
    directory = f"{host.data_dir}/data/{tag}/bin"
    if not host.files.exists(directory):
        host.files.add_binary(f"{directory}/kubectl", "kubectl", size=58_720_256)
        for name in ("crictl", "ctr", "containerd", "kubelet", "runc"):
            host.files.add_binary(f"{directory}/{name}", name)
    host.files.put(f"{host.data_dir}/bin", FileEntry(FileType.LINK, 0o777, target=directory))
    if host.rke2.has_new_binary:
        host.rke2.etcd = get_bundled_etcd_version(version)
    host.rke2.runtime = version


def remove_manifests(host: Host) -> None:
    """Delete the two manifests that RKE2 deletes at every start."""
    for name in ("kube-apiserver", "kube-proxy"):
        host.files.remove(_get_manifest_path(host, name))


def write_manifests(world: World, host: Host, only: Iterable[str] = ()) -> None:
    """Write the manifests of the running version, or `only` those of some static pods."""
    names = list_static_pods(world, host)
    for name in set(only or names).intersection(names):
        image = get_static_pod_image(name, host.rke2.process, host.rke2.etcd)
        uid = derive_manifest_hash(world.seed, f"{name}-{host.name}", image)
        requests = STOCK_SETTINGS[name]["resources"]["requests"]
        text = _MANIFEST.format(name=name, uid=uid, image=image, **requests)
        host.files.add_file(_get_manifest_path(host, name), text.encode(), 0o644)


def _get_manifest_path(host: Host, name: str) -> str:
    """Return the path of a static pod's manifest."""
    return f"{host.data_dir}/agent/pod-manifests/{name}.yaml"


def run_static_pod(world: World, host: Host, name: str, version: str, now: datetime) -> None:
    """Replace a running static pod and its mirror pod with those of this version."""
    if name == "kube-apiserver":
        host.rke2.api_server, host.rke2.api_started_at = version, now
    store = world.get_host_store(host)
    if store.peek("Node", "", host.name):
        template = Workloads(world, [host], []).build_static_pod(name, host, version)
        pod = build_pod(world.seed, template, now)
        pod["metadata"]["uid"] = world.seed.derive_uuid("mirror", template.name, str(now))
        if previous := store.get("Pod", template.namespace, template.name):
            _keep_restart_history(previous, pod)
        store.put(pod)


def _keep_restart_history(previous: KubeObject, pod: KubeObject) -> None:
    """Copy a static pod's restarts to its successor, unless that has another image."""
    (status,) = get_container_statuses(pod)
    for old in get_container_statuses(previous):
        if old.get("image") == status["image"]:
            status |= {key: old[key] for key in ("restartCount", "lastState") if key in old}


def report_kubelet_version(world: World, host: Host) -> None:
    """Write the version of the running kubelet to the Node."""
    store = world.get_host_store(host)
    if store.peek("Node", "", host.name):
        versions = dict.fromkeys(("kubeletVersion", "kubeProxyVersion"), host.rke2.runtime)
        store.merge("Node", "", host.name, {"status": {"nodeInfo": versions}})


def run_new_pods(world: World, host: Host, now: datetime) -> None:
    """Run the static pods of the running version, and report them and the kubelet to the API."""
    write_manifests(world, host)
    if not runs_cloud_controller(world, host):
        host.files.remove(_get_manifest_path(host, CLOUD_CONTROLLER))
        host.processes.discard(CLOUD_CONTROLLER)
        world.get_host_store(host).delete("Pod", "kube-system", f"{CLOUD_CONTROLLER}-{host.name}")
    for name in list_static_pods(world, host):
        run_static_pod(world, host, name, host.rke2.process, now)
    report_kubelet_version(world, host)


def finish_start(world: World, host: Host, now: datetime) -> None:
    """Write the charts if this is an upgraded server, and record that RKE2 has started."""
    rke2, history = host.rke2, world.rolls.history
    if rke2.has_new_binary and get_rke2_unit(host) == SERVER_UNIT:
        charts.rerun_chart_jobs(world, now)
    rke2.has_new_binary, rke2.replaces_pods = rke2.binary != rke2.process, False
    host.files.remove(f"{host.data_dir}/force-restart")
    for hook in registry.RESTART_HOOKS:
        hook(world, host)
    if history.has_begun and (started := host.units[get_rke2_unit(host)].started):
        history.record("restarted", host.name, started=started.isoformat())


def start_at_once(world: World, host: Host, unit: str, now: datetime) -> None:
    """Take all steps of a start immediately."""
    start_process(world, host, unit, now)
    if needs_new_pods(host):
        extract_runtime(world, host)
        run_new_pods(world, host, now)
    finish_start(world, host, now)


def restart_at_once(world: World, host: Host, now: datetime) -> None:
    """Leave the node as a restart at that time would have left it."""
    if (unit := get_rke2_unit(host)) in host.units:
        host.rke2.replaces_pods, host.kubelet_started_at = True, now
        start_at_once(world, host, unit, now)
