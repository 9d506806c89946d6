"""Paths and command prefixes on a server (handbook 3.1, 3.2) and on the admin host."""

from rke2_acceptance.cluster.inventory.parts import Part
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

_KUBECTL = "/var/lib/rancher/rke2/bin/kubectl --kubeconfig /etc/rancher/rke2/rke2.yaml"
KUBECTL = f"sudo -n {_KUBECTL}"
UNIT_KUBECTL = f"env HOME=/root {_KUBECTL}"
"""The kubectl prefix for systemd units, where it would otherwise cache in `/.kube` (no HOME)."""
TLS = "/var/lib/rancher/rke2/server/tls"
RKE2 = "/usr/local/bin/rke2"
RKE2_CONFIG = "/etc/rancher/rke2"
KEEPALIVED_CONF = "/etc/keepalived/keepalived.conf"


def get_kubeconfig_path(cluster: Cluster) -> str:
    """Return the path of the admin kubeconfig on the admin host, without expanding `~`."""
    return cluster.operations.get("kubeconfig", "~/secrets/rke2-admin-kubeconfig")


def get_tool_path(cluster: Cluster, name: str) -> str:
    """Return the path of a tool on the admin host, without expanding `~`, or only its name."""
    if "bin" not in cluster.operations and not cluster.has(Part.RUNBOOK_SITE):
        return name
    return f"{cluster.operations.get('bin', '~/bin')}/{name}"


def build_path_prefix(cluster: Cluster) -> str:
    """Return a command prefix that adds `operations.bin` to the PATH of the admin host.

    A command over SSH gets no login shell, so its PATH lacks `~/bin`.
    """
    directory = get_tool_path(cluster, "").removesuffix("/")
    if directory.startswith("~"):
        directory = f"$HOME{directory.removeprefix('~')}"
    return f'PATH="$PATH:{directory}" ' if directory else ""


def build_cilium_command(cluster: Cluster) -> str:
    """Return the command prefix that runs `cilium` with the admin kubeconfig."""
    return f"KUBECONFIG={get_kubeconfig_path(cluster)} {get_tool_path(cluster, 'cilium')}"
