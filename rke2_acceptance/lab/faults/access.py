"""Faults in access to hosts: SSH, sudo, missing commands and clock skew."""

from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model.host import LinkState, SshdState
from rke2_acceptance.lab.model.world import World


def _register_host_fault(name: str, summary: str, **attributes: object) -> None:
    """Register a fault that sets these attributes on a host."""

    @fault(name, summary)
    def apply(world: World, host: str) -> None:
        for attribute, value in attributes.items():
            setattr(require_host(world, host), attribute, value)


_register_host_fault(
    "ssh-silent", "the host's SSH port accepts connections but never responds", ssh=SshdState.SILENT
)
_register_host_fault("ssh-refused", "nothing listens on the host's SSH port", ssh=SshdState.REFUSED)
_register_host_fault(
    "ssh-auth-denied", "the host rejects the operator's SSH key", ssh=SshdState.NO_KEY_ACCEPTED
)
_register_host_fault("host-down", "the host is unreachable: No route to host", link=LinkState.DOWN)
_register_host_fault(
    "host-unreachable", "packets for the host are dropped: connections hang", link=LinkState.DROPPED
)
_register_host_fault(
    "host-key-changed", "the host presents a key that differs from known_hosts", key_generation=1
)
_register_host_fault("host-key-unknown", "known_hosts has no key of the host", key_known=False)
_register_host_fault(
    "sudo-denied", "the user may not use sudo without a password on the host", sudo=False
)


@fault("bastion-rate-limited", "the bastion accepts `allow` new connections and drops the rest")
def bastion_rate_limited(world: World, allow: int = 0, reset: bool = False) -> None:
    """Drop connections after `allow`, silently as nftables does or by reset as MaxStartups does."""
    world.bastion_connections_remaining = allow
    world.bastion_resets = reset


@fault("bastion-down", "the bastion resets every connection")
def bastion_down(world: World) -> None:
    """Make the bastion reset connections immediately."""
    world.bastion.ssh = SshdState.REFUSED


@fault("tool-missing", "the program is not installed on the host")
def tool_missing(world: World, host: str, tool: str) -> None:
    """Remove a command from the host, so that it exits with status 127, or 1 under sudo."""
    files = require_host(world, host).files
    paths = [path for path in files.walk("/") if path.endswith((f"/bin/{tool}", f"/sbin/{tool}"))]
    if not paths and world.etcd:
        raise FaultError(f"the lab's {host} never had `{tool}`")
    for path in paths:
        files.remove(path)


@fault("clock-skew", "the host's clock is ahead by `seconds`, or behind if that is negative")
def clock_skew(world: World, host: str, seconds: float) -> None:
    """Shift the host's clock by the given number of seconds."""
    require_host(world, host).clock_offset = float(seconds)
