"""The arping applet of the busybox that hosts have for their initramfs (see ceph-way.out)."""

from rke2_acceptance.lab.components.ceph.kernel import arping
from rke2_acceptance.lab.tools.call import Invocation, UsageError


async def busybox(call: Invocation) -> int:
    """Simulate `busybox arping`."""
    if call.arguments[:1] != ("arping",):
        raise UsageError(f"busybox: the lab supports only the arping applet, not {call.arguments}")
    return await arping(call)
