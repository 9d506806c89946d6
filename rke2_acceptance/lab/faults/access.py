"""Faults of getting there: SSH, sudo, tools, clocks."""

from rke2_acceptance.lab.faults.registry import FaultError, fault, host_of
from rke2_acceptance.lab.model.host import Link, Ssh
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.preconditions import bastion as operations


def _of_a_host(name: str, summary: str, **state: object) -> None:
    @fault(name, summary)
    def apply(world: World, host: str) -> None:
        for attribute, value in state.items():
            setattr(host_of(world, host), attribute, value)


_of_a_host("ssh-silent", "the host's port 22 accepts connections and says nothing", ssh=Ssh.SILENT)
_of_a_host("ssh-refused", "nothing listens on the host's port 22", ssh=Ssh.REFUSED)
_of_a_host("ssh-auth-denied", "the host accepts no key of ours", ssh=Ssh.NO_KEY_ACCEPTED)
_of_a_host("host-down", "the host does not answer on the network: No route to host", link=Link.DOWN)
_of_a_host(
    "host-unreachable", "packets for the host are dropped: connections hang", link=Link.DROPPED
)
_of_a_host("host-key-changed", "the host shows another key than known_hosts has", key_generation=1)
_of_a_host("host-key-unknown", "known_hosts has no key of the host", key_known=False)
_of_a_host("sudo-denied", "ubuntu may not use sudo without a password on the host", sudo=False)


@fault("bastion-rate-limited", "the bastion takes so many new connections and then drops them")
def bastion_rate_limited(world: World, allow: int = 0, reset: bool = False) -> None:
    """Silent drops as nftables does, or resets as MaxStartups does."""
    world.bastion_allowance = allow
    world.bastion_resets = reset


@fault("bastion-down", "nothing answers on the bastion's port")
def bastion_down(world: World) -> None:
    """Connections are reset at once."""
    world.bastion.ssh = Ssh.REFUSED


@fault("tool-missing", "the program is not installed on the host")
def tool_missing(world: World, host: str, tool: str) -> None:
    """Exit status 127, or sudo's 1."""
    files = host_of(world, host).files
    folders = ["/usr/bin", "/usr/sbin", "/var/lib/rancher/rke2/bin", "/usr/local/bin"]
    folders += [operations.BIN, operations.ANSIBLE.rpartition("/")[0]]
    known = [f"{folder}/{tool}" for folder in folders if tool in files.children(folder)]
    if not known and world.etcd:
        raise FaultError(f"the lab's {host} never had `{tool}`")
    for path in known:
        files.remove(path)


@fault("clock-skew", "the host's clock is so many seconds ahead (or, negative, behind)")
def clock_skew(world: World, host: str, seconds: float) -> None:
    """Times of different hosts cannot be compared."""
    host_of(world, host).clock_offset = float(seconds)
