"""What a real RKE2 needs in the lab: its files and its images.

The lab's registry mirrors the images that a release asks for, so no setting pins an image, and a
new `rke2` brings its own Kubernetes as it does in production. None of the images is Rancher's.
"""

import base64
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import yaml

from machines import gobuild, layer, tarballs, topology
from machines.pods.images import ImageLayer
lazy from machines.pods.images import ImageStore

_PREPARE_UNIT: Final = f"""[Unit]
Description=Prepare a container for a kubelet
ConditionPathIsMountPoint=/var/lib/kubelet
Requires=machine-network.service
After=machine-network.service
Before=ssh.service rke2-server.service rke2-agent.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/{layer.GUEST_COMMAND} prepare-machine
"""
# The manifests of the runbook's lab name these images, whose pods only have to run.
_PLACEHOLDER_IMAGES: Final = (
    *("cilium/operator-generic", "cilium/hubble-relay", "nginx", "redis"),
    *("rancher/hardened-cluster-autoscaler", "rancher/hardened-k8s-metrics-server"),
)


def install_release(root: Path) -> None:
    """Turn the layer at `root` into a machine on which only the first tarball was unpacked."""
    shutil.rmtree(root / "var")
    for directory in ("usr/local/bin", layer.LIBRARY_DIR):
        target = root / directory / "rke2-killall.sh"
        shutil.copy(tarballs.list_tarballs()[0].directory / tarballs.KILLALL, target)

    units = root / "etc/systemd/system"
    (units / "machine-kubelet.service").write_text(_PREPARE_UNIT)
    (units / "multi-user.target.wants/machine-kubelet.service").symlink_to(
        "../machine-kubelet.service"
    )


def write_images(
    store: ImageStore,
    releases: Mapping[str, Mapping[str, Path]],
    runtime_programs: Mapping[str, Path],
    base_layers: list[dict[str, Any]],
    charts: Path,
) -> None:
    """Write each release's runtime and Kubernetes images, and the placeholders.

    Args:
        store: The registry's content.
        releases: The programs of each version of RKE2, by their names.
        runtime_programs: containerd, runc and their tools, by their names.
        base_layers: The layers with a shell and the libraries that Kubernetes needs.
        charts: The directory with the packed charts.
    """
    shared: dict[str, Path | str] = {f"bin/{name}": path for name, path in runtime_programs.items()}
    shared |= {f"charts/{path.stem}.yaml": _render_chart(path) for path in charts.glob("*.tgz")}
    runtime_layer = store.add_layer(ImageLayer(shared))
    for version, programs in releases.items():
        tag = version.replace("+", "-")
        tools: dict[str, Path | str] = {
            "bin/kubelet": _render_wrapper(f"/{layer.RELEASES_DIR}/{version}", "kubelet", version),
            "bin/kubectl": programs["kubectl"],
        }
        store.add_image(
            f"rancher/rke2-runtime:{tag}", [runtime_layer, store.add_layer(ImageLayer(tools))]
        )
        # The API server's probes run kubectl.
        files: dict[str, Path | str] = {"usr/local/bin/kubectl": programs["kubectl"]}
        for name in gobuild.STATIC_POD_PROGRAMS:
            files[f"opt/{name}"] = programs[name]
            files[f"usr/local/bin/{name}"] = _render_wrapper("/opt", name, version)
        layers = [*base_layers, store.add_layer(ImageLayer(files))]
        store.add_image(f"rancher/hardened-kubernetes:{tag}-*", layers)
    busybox = base_layers[:1]
    store.add_image("e2e-test-images/*", busybox)
    for name in _PLACEHOLDER_IMAGES:
        store.add_image(f"{name}:*", busybox, entrypoint=("sleep", "inf"))
    overlay = (f"/{layer.GUEST_COMMAND}", "overlay", str(topology.POD_NETWORK))
    store.add_image(
        "cilium/cilium:*", busybox, entrypoint=("nsenter", "-t", "1", "-m", "--", *overlay)
    )


def _render_wrapper(directory: str, program: str, version: str) -> str:
    """Return a script that runs a program of upstream Kubernetes under RKE2's version string."""
    return f'#!/bin/sh\nPATH={directory}:$PATH exec {program} --version={version} "$@"\n'


def _render_chart(archive: Path) -> str:
    """Return the HelmChart that bundles a packed chart. RKE2 adds the cluster's values to it."""
    content = base64.b64encode(archive.read_bytes()).decode()
    return yaml.safe_dump(
        {
            "apiVersion": "helm.cattle.io/v1",
            "kind": "HelmChart",
            "metadata": {"name": archive.stem, "namespace": "kube-system"},
            "spec": {"bootstrap": True, "chartContent": content},
        }
    )
