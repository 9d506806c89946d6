"""The images of Cilium and of its connectivity test, made of Cilium's programs and Debian's."""

import shutil
from pathlib import Path
from typing import Any, Final

from machines import layer
from machines.cilium import directory
from machines.pods.images import ImageLayer
from machines.pods.programs import build_package_layer
lazy from machines.pods.images import ImageStore

FILES_DIR: Final = layer.LIBRARY_DIR / "cilium"
"""Where the bastion finds Helm, both command-line tools and the chart."""
CLIENT_IMAGE: Final = "cilium/alpine-curl"
SERVER_IMAGE: Final = "cilium/json-mock"

# busybox's shell prefers its own applets, whose `ip` does not show the MTU of a route.
_COLLECT_SCRIPT: Final = """
export DEBIAN_FRONTEND=noninteractive
apt-get update -qq
apt-get install -y -qq --no-install-recommends clang-19 ipset jq tcpdump
ln -s clang-19 /usr/bin/clang
collect() {
    mkdir -p "/images/$1/usr/bin"
    for name in $2; do
        cp -L "$(which "$name")" "/images/$1/usr/bin/$name"
        cp -L --parents $(ldd "$(which "$name")" | grep -o '/[^ ]*') "/images/$1"
    done
}
collect agent 'bash clang env ip ipset jq mount nsenter sh'
collect client 'curl dig ip nc nohup nslookup ping sh tcpdump timeout'
apt-get clean
"""
# The first process of a container ignores SIGTERM unless it has a handler.
_PAUSE_SCRIPT: Final = "#!/bin/sh\ntrap exit TERM\nsleep inf &\nwait\n"
_SERVER_SCRIPT: Final = '#!/bin/sh\nhttpd -p "${PORT:-$1}" -h /srv && exec pause\n'
# Debian's busybox is built without `--timeout`.
_WGET_SCRIPT: Final = """#!/bin/sh
case $2 in --timeout=*) ;; *) exec busybox wget "$@" ;; esac
timeout "${2#--timeout=}" busybox wget "$1" "$3" && exit
[ $? -lt 124 ] || echo 'wget: download timed out' >&2
exit 1
"""
# The agent mounts the first, and logs a warning whenever it cannot write one of the two settings.
# They belong to the host's kernel, so the agent gets files in their place.
_PREPARE_DROP_IN: Final = """[Service]
ExecStart=mount -o remount,bind,rw /sys
ExecStart=mount --mkdir --make-shared -t bpf bpf /sys/fs/bpf
ExecStart=mount -o remount,bind,ro /sys
ExecStart=sh -ec 'for name in unprivileged_bpf_disabled timer_migration; do \\
    echo 0 >/run/$$name; mount --bind /run/$$name /proc/sys/kernel/$$name; done'
"""


def install_files(root: Path, source: Path, helm: Path) -> None:
    """Add the bastion's tools, and what a node must do for Cilium at boot, to the layer."""
    shutil.copytree(source / directory.CHART, root / FILES_DIR / directory.CHART)
    for program in (source / "cilium", source / "hubble", helm):
        shutil.copy(program, root / FILES_DIR)
    drop_in = root / "etc/systemd/system/machine-kubelet.service.d/cilium.conf"
    drop_in.parent.mkdir()
    drop_in.write_text(_PREPARE_DROP_IN)


def write_images(
    store: ImageStore, source: Path, image: Path, base_layers: list[dict[str, Any]]
) -> None:
    """Write the images, which replace the placeholders of the same names.

    Args:
        store: The registry's content.
        source: The directory with Cilium's files.
        image: The machines' base image, from which Debian's programs are collected.
        base_layers: The layers with busybox and iptables.
    """
    description = "installing clang and the tools of Cilium's connectivity test"
    debian = build_package_layer(image, "cilium", _COLLECT_SCRIPT, description) / "images"
    shells = {"bin/sh": "/usr/bin/sh", "bin/bash": "/usr/bin/bash"}

    files = _list_files(debian / "agent") | _list_files(source, directory.BPF_SOURCES)
    files |= {name: source / name for name in directory.AGENT_FILES}
    files["usr/bin/hubble"] = source / "hubble"
    agent = ImageLayer(files, shells | {"usr/bin/cilium": "cilium-dbg", "var/run": "/run"})
    store.add_image("cilium/cilium:*", [*base_layers, store.add_layer(agent)])
    for name, path in (("operator-generic", directory.OPERATOR), ("hubble-relay", directory.RELAY)):
        store.add_image(f"cilium/{name}:*", [store.add_layer(ImageLayer({path: source / path}))])

    files = _list_files(debian / "client") | {
        "usr/bin/pause": _PAUSE_SCRIPT,
        "usr/bin/serve": _SERVER_SCRIPT,
        "etc/passwd": "root:x:0:0::/root:/bin/sh\ntcpdump:x:100:100::/:/bin/false\n",
        **{f"srv/{page}": "{}\n" for page in ("index.html", "public", "private")},
    }
    tools = [base_layers[0], store.add_layer(ImageLayer(files, shells))]
    store.add_image(f"{CLIENT_IMAGE}:*", tools)
    store.add_image(f"{SERVER_IMAGE}:*", tools, entrypoint=("serve", "8080"))
    store.add_image("nginx:*", tools, entrypoint=("serve", "80"))
    wget = store.add_layer(ImageLayer({"usr/bin/wget": _WGET_SCRIPT}))
    store.add_image("busybox:1.36", [base_layers[0], wget])


def _list_files(root: Path, below: str = "") -> dict[str, Path | str]:
    """Return the files below a directory by their paths relative to `root`."""
    paths = filter(Path.is_file, sorted((root / below).rglob("*")))
    return {str(path.relative_to(root)): path for path in paths}
