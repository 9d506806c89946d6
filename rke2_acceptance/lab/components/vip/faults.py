"""Faults of the VIP and of keepalived's process, configuration and check script."""

import re
from collections.abc import Sequence
from typing import Any

from rke2_acceptance.lab.faults.registry import fault, require_choice, require_host
from rke2_acceptance.lab.model import actions, provision
from rke2_acceptance.lab.model.host import InterfaceAddress, VrrpSettings
from rke2_acceptance.lab.model.provision import KEEPALIVED_CONF_PATH
from rke2_acceptance.lab.model.world import KEEPALIVED_UNIT, World


@fault("vip-held-by", "exactly these servers have the VIP on an interface")
def inject_vip_holders(world: World, nodes: list[str]) -> None:
    """Set the VIP holders, as if keepalived instances could not reach each other."""
    world.vip_override = tuple(require_host(world, name).name for name in nodes)


@fault("vip-nowhere", "no server holds the VIP, though keepalived runs everywhere")
def inject_vip_unassigned(world: World) -> None:
    """Remove the VIP as if by hand. Keepalived does not restore it (keepalived#534)."""
    world.vip_override = ()


@fault("decoy-address", "the node has another address that contains the VIP as a substring")
def inject_decoy_address(
    world: World, node: str, address: str = "10.72.0.200", prefix: int = 32
) -> None:
    """Add an address to the node that `grep -F 10.72.0.20` also matches."""
    require_host(world, node).addresses.append(InterfaceAddress(address, prefix))


@fault("vip-prefix", "the holder has the VIP with an unexpected prefix length")
def inject_vip_prefix(world: World, prefix: int = 32) -> None:
    """Give the holder the correct VIP with the wrong prefix length."""
    for host in world.list_vip_holders():
        host.addresses.append(InterfaceAddress(str(world.layout.vip), prefix))
    world.vip_override = ()


@fault("keepalived-stopped", "keepalived was stopped on the node, and the VIP fails over")
def inject_keepalived_stopped(world: World, node: str) -> None:
    """Stop keepalived cleanly on the node."""
    if KEEPALIVED_UNIT in (host := require_host(world, node)).units:
        actions.stop_unit(world, host, KEEPALIVED_UNIT)


@fault("keepalived-failed", "keepalived exited with an error on the node, and the VIP fails over")
def inject_keepalived_failed(world: World, node: str) -> None:
    """Put the node's keepalived unit into the failed state."""
    if KEEPALIVED_UNIT in (host := require_host(world, node)).units:
        actions.fail_unit(world, host, KEEPALIVED_UNIT)


@fault(
    "keepalived-killed-9",
    "keepalived was killed by SIGKILL, so the node and its successor both have the VIP",
)
def inject_keepalived_sigkill(world: World, node: str) -> None:
    """Kill keepalived, which leaves two servers with the VIP (keepalived#2361)."""
    if KEEPALIVED_UNIT in (host := require_host(world, node)).units:
        actions.kill_unit(world, host, KEEPALIVED_UNIT)


@fault("ping-loses", "this many of three pings to the VIP are lost")
def inject_ping_loss(world: World, lost: int = 1) -> None:
    """Drop some pings to the VIP. With partial loss, ping still exits 0."""
    world.lost_ping_count = lost


_UNAUTHENTICATED_CHECK_SCRIPT = """\
#!/bin/bash
curl -sfk --max-time 2 https://127.0.0.1:6443/readyz >/dev/null || exit 1
timeout 2 bash -c '</dev/tcp/127.0.0.1/9345' 2>/dev/null || exit 1
"""


def _rewrite_keepalived_conf(
    world: World, node: str, peers: Sequence[str] = (), **changes: Any
) -> None:
    """Rewrite the node's keepalived.conf with the given peers and changed settings."""
    host = require_host(world, node)
    if host.vrrp:
        text = provision.render_keepalived_conf(world.layout, host.machine, peers, **changes)
        host.files.update_entry(KEEPALIVED_CONF_PATH, content=text.encode())
        if changes.keys() & {"priority", "weight"}:
            host.vrrp = VrrpSettings(**{"priority": host.vrrp.priority, **changes})


def _change_check_script(world: World, node: str, **changes: Any) -> None:
    """Change the content or attributes of the node's keepalived check script."""
    if (host := require_host(world, node)).vrrp:
        host.files.update_entry(provision.get_check_script_path(world.layout), **changes)


@fault("keepalived-vrid", "the node uses another virtual router id")
def inject_keepalived_vrid(world: World, node: str, vrid: int = 52) -> None:
    """Change the node's virtual router ID, which splits the servers into two groups."""
    _rewrite_keepalived_conf(world, node, vrid=vrid)


@fault("keepalived-priority", "the node has an unexpected VRRP priority")
def inject_keepalived_priority(world: World, node: str, priority: int) -> None:
    """Change the node's priority, and with it the failover order."""
    _rewrite_keepalived_conf(world, node, priority=priority)


@fault(
    "keepalived-weight",
    "the node's check script has a weight, so a failure does not cause the FAULT state",
)
def inject_keepalived_weight(world: World, node: str, weight: int = -5) -> None:
    """Add a weight, so that a failing script lowers the priority but keeps the VIP."""
    _rewrite_keepalived_conf(world, node, weight=weight)


@fault("keepalived-nopreempt", "`nopreempt` is set on the node")
def inject_keepalived_nopreempt(world: World, node: str) -> None:
    """Set `nopreempt`, so that the node does not take the VIP back."""
    _rewrite_keepalived_conf(world, node, nopreempt=True)


@fault(
    "priority-chain",
    "the node's API is refused, but the script's weight only lowers its priority: it keeps the VIP",
)
def inject_unhealthy_vip_holder(world: World, node: str, weight: int = -5) -> None:
    """Stop the node's API server, and give the check script too small a weight.

    The priority drops from 150 to 145, which is still above 100 (ansible-role-rke2#60).
    """
    _rewrite_keepalived_conf(world, node, weight=weight)
    require_host(world, node).processes.discard("kube-apiserver")


@fault("keepalived-peers", "the node lists these unicast peers instead of the two others")
def inject_keepalived_peers(world: World, node: str, peers: list[str]) -> None:
    """Replace the node's unicast peers.

    An omitted peer receives no advertisements from it.
    """
    _rewrite_keepalived_conf(world, node, peers=[str(peer) for peer in peers])


@fault("keepalived-timing", "the check script has another interval, fall or rise on the node")
def inject_keepalived_timing(
    world: World, node: str, interval: int = 2, fall: int = 3, rise: int = 2
) -> None:
    """Change the check script's timing, so that the failover time differs from the runbook's."""
    _rewrite_keepalived_conf(world, node, interval=interval, fall=fall, rise=rise)


@fault("keepalived-interface", "the node announces on another interface")
def inject_keepalived_interface(world: World, node: str, interface: str = "eth1") -> None:
    """Configure another interface, which would put the VIP on the wrong network."""
    _rewrite_keepalived_conf(world, node, interface=interface)


@fault("keepalived-vip-prefix", "the node's configuration gives the VIP another prefix length")
def inject_keepalived_vip_prefix(world: World, node: str, prefix: int = 32) -> None:
    """Configure the VIP with this prefix length instead of the LAN's /23."""
    _rewrite_keepalived_conf(world, node, prefix=prefix)


@fault("keepalived-source", "the node sends its advertisements from another address")
def inject_keepalived_source(world: World, node: str, address: str = "10.72.0.99") -> None:
    """Change the source address. Peers drop advertisements from unknown addresses."""
    _rewrite_keepalived_conf(world, node, source=address)


@fault("keepalived-included", "the VRRP instance is correct but is defined in an included file")
def inject_keepalived_included(
    world: World, node: str, folder: str = "/etc/keepalived/conf.d"
) -> None:
    """Move the VRRP instance from the main file to one that `include conf.d/*.conf` loads."""
    host = require_host(world, node)
    if host.vrrp is None:
        return
    text = host.files.read(KEEPALIVED_CONF_PATH).decode()
    start = text.index("vrrp_instance")
    host.files.add_file(f"{folder}/vi_1.conf", text[start:].encode())
    host.files.update_entry(
        KEEPALIVED_CONF_PATH, content=f"{text[:start]}include {folder}/*.conf\n".encode()
    )


@fault(
    "keepalived-no-script-user", "no script_user is configured: keepalived_script is the default"
)
def inject_keepalived_no_script_user(world: World, node: str, exists: bool = True) -> None:
    """Remove script_user. The default user cannot read the API server's key."""
    host = require_host(world, node)
    _rewrite_keepalived_conf(world, node, script_user=None)
    if host.vrrp and exists:
        accounts = host.files.read("/etc/passwd")
        line = b"keepalived_script:x:997:997::/nonexistent:/usr/sbin/nologin\n"
        host.files.add_file("/etc/passwd", accounts + line)


@fault("keepalived-script-user", "the check script runs as this user")
def inject_keepalived_script_user(world: World, node: str, user: str = "nobody") -> None:
    """Set script_user. Every check fails if that user cannot read the key."""
    _rewrite_keepalived_conf(world, node, script_user=user)


@fault(
    "check-script-mode",
    "the check script has this mode (0644 is not executable, 0757 is world-writable)",
)
def inject_check_script_mode(world: World, node: str, mode: str = "0644") -> None:
    """Set the check script's mode, to make it insecure or impossible to run."""
    _change_check_script(world, node, mode=int(mode, 8))


@fault("check-script-owner", "the check script belongs to this user")
def inject_check_script_owner(world: World, node: str, owner: str = "ubuntu") -> None:
    """Change the check script's owner, who can then change what root runs."""
    _change_check_script(world, node, owner=owner, group=owner)


@fault(
    "check-script-content",
    "what the check script does: `anonymous` (no certificate), `always-well` (exit 0), "
    "`no-supervisor` (port 9345 is not probed)",
)
def inject_check_script_content(world: World, node: str, content: str) -> None:
    """Replace the check script with one that cannot tell whether the server is healthy."""
    texts = {
        "anonymous": _UNAUTHENTICATED_CHECK_SCRIPT,
        "always-well": "#!/bin/bash\nexit 0\n",
        "no-supervisor": re.sub(r".*9345.*\n", "", provision.CHECK_SCRIPT_TEXT),
    }
    _change_check_script(
        world, node, content=texts[require_choice("content", content, texts)].encode()
    )


@fault("check-script-missing", "the check script is missing")
def inject_check_script_missing(world: World, node: str) -> None:
    """Remove the check script. Keepalived ignores a script that it cannot find."""
    require_host(world, node).files.remove(provision.get_check_script_path(world.layout))


@fault("keepalived-conf-missing", "keepalived.conf is missing")
def inject_keepalived_conf_missing(world: World, node: str) -> None:
    """Remove keepalived.conf from the node."""
    require_host(world, node).files.remove(KEEPALIVED_CONF_PATH)
