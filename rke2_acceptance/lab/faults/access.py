"""Faults of getting there: SSH, sudo, tools, clocks."""

from rke2_acceptance.lab.components.preconditions import bastion as operations
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model.host import LinkState, SshdState
from rke2_acceptance.lab.model.world import World


def _register_host_fault(name: str, summary: str, **attributes: object) -> None:
    @fault(name, summary)
    def apply(world: World, host: str) -> None:
        for attribute, value in attributes.items():
            setattr(require_host(world, host), attribute, value)


_register_host_fault(
    "ssh-silent", "the host's port 22 accepts connections and says nothing", ssh=SshdState.SILENT
)
_register_host_fault("ssh-refused", "nothing listens on the host's port 22", ssh=SshdState.REFUSED)
_register_host_fault(
    "ssh-auth-denied", "the host accepts no key of ours", ssh=SshdState.NO_KEY_ACCEPTED
)
_register_host_fault(
    "host-down", "the host does not answer on the network: No route to host", link=LinkState.DOWN
)
_register_host_fault(
    "host-unreachable", "packets for the host are dropped: connections hang", link=LinkState.DROPPED
)
_register_host_fault(
    "host-key-changed", "the host shows another key than known_hosts has", key_generation=1
)
_register_host_fault("host-key-unknown", "known_hosts has no key of the host", key_known=False)
_register_host_fault(
    "sudo-denied", "ubuntu may not use sudo without a password on the host", sudo=False
)


@fault("bastion-rate-limited", "the bastion takes so many new connections and then drops them")
def bastion_rate_limited(world: World, allow: int = 0, reset: bool = False) -> None:
    """Silent drops as nftables does, or resets as MaxStartups does."""
    world.bastion_connections_remaining = allow
    world.bastion_resets = reset


@fault("bastion-down", "nothing answers on the bastion's port")
def bastion_down(world: World) -> None:
    """Connections are reset at once."""
    world.bastion.ssh = SshdState.REFUSED


@fault("tool-missing", "the program is not installed on the host")
def tool_missing(world: World, host: str, tool: str) -> None:
    """Exit status 127, or sudo's 1."""
    files = require_host(world, host).files
    folders = ["/usr/bin", "/usr/sbin", "/var/lib/rancher/rke2/bin", "/usr/local/bin"]
    folders += [operations.BIN_DIR, operations.ANSIBLE_PLAYBOOK_PATH.rpartition("/")[0]]
    known = [f"{folder}/{tool}" for folder in folders if tool in files.list_directory(folder)]
    if not known and world.etcd:
        raise FaultError(f"the lab's {host} never had `{tool}`")
    for path in known:
        files.remove(path)


@fault("clock-skew", "the host's clock is so many seconds ahead (or, negative, behind)")
def clock_skew(world: World, host: str, seconds: float) -> None:
    """Times of different hosts cannot be compared."""
    require_host(world, host).clock_offset = float(seconds)
