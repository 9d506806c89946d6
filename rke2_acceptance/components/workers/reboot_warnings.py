"""What the reboot drill warns about, although the runbook does not stop for it (W-2)."""

import shlex

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import format_count
lazy from rke2_acceptance.components.control_plane.outage import NodeMounts


def list_ceph_volume_warnings(node_mounts: NodeMounts) -> list[Finding]:
    """Return a warning if a Ceph volume is mounted on the node.

    The kernel may still be flushing it when the network goes down, and then waits for Ceph.
    """
    # A volume is mounted once for the node and once for each pod.
    volumes = {mount.source for mount in node_mounts.mounts if mount.is_ceph}
    if not volumes:
        return []
    name = node_mounts.node
    drain = shlex.join(["kubectl", "drain", name, "--ignore-daemonsets"])
    uncordon = shlex.join(["kubectl", "uncordon", name])
    warning = Finding(
        f"{name} has {format_count(len(volumes), 'Ceph volume')} mounted, which can hang its "
        "shutdown",
        # The drill refuses a cordoned node.
        hint=Fix(f"drain it before a reboot: {drain}; {uncordon}", Effect.STOPS),
        level=Level.WARN,
    )
    return [warning]
