"""Faults of the VIP and of keepalived: its process, its configuration, its check script."""

import re
from collections.abc import Sequence
from typing import Any

from rke2_acceptance.lab.components.fault_helpers import require_choice
from rke2_acceptance.lab.faults.registry import fault, require_host
from rke2_acceptance.lab.model import actions, configs, layout
from rke2_acceptance.lab.model.host import InterfaceAddress, VrrpSettings
from rke2_acceptance.lab.model.provision import CHECK_SCRIPT_PATH, KEEPALIVED_CONF_PATH
from rke2_acceptance.lab.model.world import KEEPALIVED_UNIT, World


@fault("vip-held-by", "these control planes, and only they, have the VIP on an interface")
def inject_vip_holders(world: World, nodes: list[str]) -> None:
    """Decree the holders, as two keepalived that cannot hear each other would."""
    world.vip_override = tuple(require_host(world, name).name for name in nodes)


@fault("vip-nowhere", "no control plane holds the VIP, though keepalived runs everywhere")
def inject_vip_unassigned(world: World) -> None:
    """The address was deleted by hand; keepalived does not put it back (keepalived#534)."""
    world.vip_override = ()


@fault("decoy-address", "another address that contains the VIP's text is on the node")
def inject_decoy_address(
    world: World, node: str, address: str = "10.72.0.200", prefix: int = 32
) -> None:
    """`grep -F 10.72.0.20` finds it too."""
    require_host(world, node).addresses.append(InterfaceAddress(address, prefix))


@fault("vip-prefix", "the holder has the VIP with another prefix length than the design's")
def inject_vip_prefix(world: World, prefix: int = 32) -> None:
    """The right address in a wrong network."""
    for host in world.list_vip_holders():
        host.addresses.append(InterfaceAddress(layout.VIP, prefix))
    world.vip_override = ()


@fault("keepalived-stopped", "keepalived was stopped on the node; the VIP moves on")
def inject_keepalived_stopped(world: World, node: str) -> None:
    """A clean stop."""
    if KEEPALIVED_UNIT in (host := require_host(world, node)).units:
        actions.stop_unit(world, host, KEEPALIVED_UNIT)


@fault("keepalived-failed", "keepalived ended with an error on the node; the VIP moves on")
def inject_keepalived_failed(world: World, node: str) -> None:
    """A unit in state failed."""
    if KEEPALIVED_UNIT in (host := require_host(world, node)).units:
        actions.fail_unit(world, host, KEEPALIVED_UNIT)


@fault(
    "keepalived-killed-9",
    "keepalived was killed by SIGKILL on the node: the VIP stays there, and the next one takes it",
)
def inject_keepalived_sigkill(world: World, node: str) -> None:
    """Two holders (keepalived#2361)."""
    if KEEPALIVED_UNIT in (host := require_host(world, node)).units:
        actions.kill_unit(world, host, KEEPALIVED_UNIT)


@fault("ping-loses", "that many of three pings to the VIP are lost")
def inject_ping_loss(world: World, lost: int = 1) -> None:
    """Partial loss: ping's rc is 0."""
    world.lost_ping_count = lost


_UNAUTHENTICATED_CHECK_SCRIPT = """\
#!/bin/bash
curl -sfk --max-time 2 https://127.0.0.1:6443/readyz >/dev/null || exit 1
timeout 2 bash -c '</dev/tcp/127.0.0.1/9345' 2>/dev/null || exit 1
"""


def _rewrite_keepalived_conf(
    world: World, node: str, peers: Sequence[str] = (), **changes: Any
) -> None:
    host = require_host(world, node)
    if host.vrrp:
        others = [each.address for each in world.layout.control_planes if each is not host.machine]
        text = configs.render_keepalived_conf(host.machine, list(peers or others), **changes)
        host.files.update_entry(KEEPALIVED_CONF_PATH, content=text.encode())
        if changes.keys() & {"priority", "weight"}:
            host.vrrp = VrrpSettings(**{"priority": host.vrrp.priority, **changes})


def _change_check_script(world: World, node: str, **changes: Any) -> None:
    if (host := require_host(world, node)).vrrp:
        host.files.update_entry(CHECK_SCRIPT_PATH, **changes)


@fault("keepalived-vrid", "the node uses another virtual router id")
def inject_keepalived_vrid(world: World, node: str, vrid: int = 52) -> None:
    """Two groups that do not hear each other."""
    _rewrite_keepalived_conf(world, node, vrid=vrid)


@fault("keepalived-priority", "the node has another priority than the design's")
def inject_keepalived_priority(world: World, node: str, priority: int) -> None:
    """The order of succession is another one."""
    _rewrite_keepalived_conf(world, node, priority=priority)


@fault("keepalived-weight", "the node's check script has a weight, so a failure is no fault state")
def inject_keepalived_weight(world: World, node: str, weight: int = -5) -> None:
    """A failing script lowers the priority instead of giving the VIP away."""
    _rewrite_keepalived_conf(world, node, weight=weight)


@fault("keepalived-nopreempt", "`nopreempt` is set on the node")
def inject_keepalived_nopreempt(world: World, node: str) -> None:
    """The highest priority would not take the VIP back."""
    _rewrite_keepalived_conf(world, node, nopreempt=True)


@fault(
    "priority-chain",
    "the node's API is refused, but the script's weight only lowers its priority: it keeps the VIP",
)
def inject_unhealthy_vip_holder(world: World, node: str, weight: int = -5) -> None:
    """150 becomes 145, still above 100 (ansible-role-rke2#60)."""
    _rewrite_keepalived_conf(world, node, weight=weight)
    require_host(world, node).processes.discard("kube-apiserver")


@fault("keepalived-peers", "the node lists these unicast peers instead of the two others")
def inject_keepalived_peers(world: World, node: str, peers: list[str]) -> None:
    """A missing peer never hears the node's advertisements."""
    _rewrite_keepalived_conf(world, node, peers=[str(peer) for peer in peers])


@fault("keepalived-timing", "the check script has another interval, fall or rise on the node")
def inject_keepalived_timing(
    world: World, node: str, interval: int = 2, fall: int = 3, rise: int = 2
) -> None:
    """The failover takes another time than the runbook promises."""
    _rewrite_keepalived_conf(world, node, interval=interval, fall=fall, rise=rise)


@fault("keepalived-interface", "the node announces on another interface")
def inject_keepalived_interface(world: World, node: str, interface: str = "eth1") -> None:
    """The VIP would be on the wrong network."""
    _rewrite_keepalived_conf(world, node, interface=interface)


@fault("keepalived-vip-prefix", "the node's configuration gives the VIP another prefix length")
def inject_keepalived_vip_prefix(world: World, node: str, prefix: int = 32) -> None:
    """/32 instead of the LAN's /23."""
    _rewrite_keepalived_conf(world, node, prefix=prefix)


@fault("keepalived-source", "the node sends its advertisements from another address")
def inject_keepalived_source(world: World, node: str, address: str = "10.72.0.99") -> None:
    """Peers drop advertisements of an address they do not know."""
    _rewrite_keepalived_conf(world, node, source=address)


@fault("keepalived-included", "the instance stands in an included file, all as designed")
def inject_keepalived_included(
    world: World, node: str, folder: str = "/etc/keepalived/conf.d"
) -> None:
    """`include conf.d/*.conf`: a reader of the main file alone finds nothing."""
    host = require_host(world, node)
    if host.vrrp is None:
        return
    text = host.files.read(KEEPALIVED_CONF_PATH).decode()
    at = text.index("vrrp_instance")
    host.files.add_file(f"{folder}/vi_1.conf", text[at:].encode())
    host.files.update_entry(
        KEEPALIVED_CONF_PATH, content=f"{text[:at]}include {folder}/*.conf\n".encode()
    )


@fault(
    "keepalived-no-script-user", "no script_user is configured: keepalived_script is the default"
)
def inject_keepalived_no_script_user(world: World, node: str, exists: bool = True) -> None:
    """The default user cannot read the API server's key."""
    host = require_host(world, node)
    _rewrite_keepalived_conf(world, node, script_user=None)
    if host.vrrp and exists:
        accounts = host.files.read("/etc/passwd")
        line = b"keepalived_script:x:997:997::/nonexistent:/usr/sbin/nologin\n"
        host.files.add_file("/etc/passwd", accounts + line)


@fault("keepalived-script-user", "the check script runs as this user")
def inject_keepalived_script_user(world: World, node: str, user: str = "nobody") -> None:
    """A user without access to the key makes every check fail."""
    _rewrite_keepalived_conf(world, node, script_user=user)


@fault("check-script-mode", "the check script has this mode (0644 cannot run, 0757 all may change)")
def inject_check_script_mode(world: World, node: str, mode: str = "0644") -> None:
    """An unsafe or a useless script."""
    _change_check_script(world, node, mode=int(mode, 8))


@fault("check-script-owner", "the check script belongs to this user")
def inject_check_script_owner(world: World, node: str, owner: str = "ubuntu") -> None:
    """Whoever owns it can change what root runs."""
    _change_check_script(world, node, owner=owner, group=owner)


@fault(
    "check-script-content",
    "what the check script does: `anonymous` (no certificate), `always-well` (exit 0), "
    "`no-supervisor` (port 9345 is not probed)",
)
def inject_check_script_content(world: World, node: str, content: str) -> None:
    """A script that cannot tell a healthy control plane."""
    texts = {
        "anonymous": _UNAUTHENTICATED_CHECK_SCRIPT,
        "always-well": "#!/bin/bash\nexit 0\n",
        "no-supervisor": re.sub(r".*9345.*\n", "", configs.CHECK_SCRIPT_TEXT),
    }
    _change_check_script(
        world, node, content=texts[require_choice("content", content, texts)].encode()
    )


@fault("check-script-missing", "the check script is not there")
def inject_check_script_missing(world: World, node: str) -> None:
    """Keepalived ignores a script it cannot find."""
    require_host(world, node).files.remove(CHECK_SCRIPT_PATH)


@fault("keepalived-conf-missing", "keepalived.conf is not there")
def inject_keepalived_conf_missing(world: World, node: str) -> None:
    """Nothing to judge."""
    require_host(world, node).files.remove(KEEPALIVED_CONF_PATH)
