"""busybox, as a host has it for its initramfs: of its applets, arping (captures: ceph-way.out)."""

from rke2_acceptance.lab.components.ceph.kernel import arping
from rke2_acceptance.lab.tools.call import Invocation, UsageError


async def busybox(call: Invocation) -> int:
    """`busybox arping …`."""
    if call.arguments[:1] != ("arping",):
        raise UsageError(f"busybox: the lab knows its arping only, not {call.arguments}")
    return await arping(call)
