"""The programs that inspect Ceph and the path to it, such as arping, traceroute, nft and rbd.

The captures are in net.out, ceph-way.out and nft.out.
"""

import json
import re

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.components.ceph.network import (
    CEPH_INTERFACE,
    CEPH_NETWORK,
    MONITOR_PORTS,
    OSD_PORTS,
    WAN_INTERFACE,
    CephLan,
    get_lan_interface,
    get_router_address,
    is_ceph_address,
    is_gateway,
)
from rke2_acceptance.lab.components.ceph.storage import CEPH_FSID, CEPH_POOL
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import (
    UNRECOGNIZED_OPTION_TEMPLATE,
    Invocation,
    UsageError,
    format_compact_json,
)

_NETSTAT_HEADER = "TcpExt: SyncookiesSent SyncookiesRecv IPReversePathFilter TCPOrigDataSent"

_METAINFO = {"version": "1.0.9", "release_name": "Old Doc Yak #3", "json_schema_version": 1}


async def sysctl(call: Invocation) -> int:
    """Simulate `sysctl [-n] net.ipv4.conf.NAME.rp_filter …`."""
    options = call.parse_options("-n", "", UNRECOGNIZED_OPTION_TEMPLATE)
    interface = get_lan_interface(call.world, call.host).replace(".", "/")
    rc, values = 0, {"all": 1, "default": 1, "lo": 0, interface: 1}
    if is_gateway(call.host):
        values |= {WAN_INTERFACE: 1} | (
            {CEPH_INTERFACE: 1} if call.world.ceph_lan.has_interface else {}
        )
    for key in options.positional:
        if not (name := re.fullmatch(r"net\.ipv4\.conf\.(.*)\.rp_filter", key)):
            raise UsageError(f"sysctl: the lab does not support {key}")
        if (value := values.get(name[1])) is not None:
            call.print_lines(str(value) if "-n" in options else f"{key} = {value}")
        else:
            path = f"/proc/sys/net/ipv4/conf/{name[1]}/rp_filter"
            rc = call.fail(f"sysctl: cannot stat {path}: No such file or directory")
    return rc


def render_proc_netstat(world: World, host: Host) -> bytes:
    """Return an excerpt of `/proc/net/netstat` with the reverse-path filter's drop count."""
    if is_gateway(host):
        world.ceph_lan.rp_filter_drops += world.ceph_lan.unrelated_drops_per_read
    dropped = world.ceph_lan.rp_filter_drops if is_gateway(host) else 0
    return f"{_NETSTAT_HEADER}\nTcpExt: 0 0 {dropped} 81230\nIpExt: InNoRoutes\nIpExt: 0\n".encode()


async def arping(call: Invocation) -> int:
    """Simulate `arping -D -c N -w S -I INTERFACE ADDRESS` from iputils or busybox.

    The exit status is 1 if another machine has the address.
    """
    options = call.parse_options("-D", "-c -w -I", "arping: unrecognized option '{flag}'", 2)
    lan, address, device = call.world.ceph_lan, options.positional[-1], options.get("-I")
    applet = call.name == "busybox"
    if call.user != "root":
        return call.fail("arping: socket: Operation not permitted", 1 if applet else 2)
    if device != CEPH_INTERFACE or not is_gateway(call.host) or not lan.has_interface:
        message = "interface {} not found: No such device" if applet else "Device {} not available."
        return call.fail(f"arping: {message.format(device)}", 2)
    monitors = dict.fromkeys(
        lan.monitor_ports.keys() - lan.powered_off_monitors, "bc:24:11:00:00:10"
    )
    owner = lan.has_link and {lan.gateway_address: lan.conflicting_mac, **monitors}.get(address)
    sent, received = (1, 1) if owner else (options.get("-c") or 1, 0)
    call.print_lines(f"ARPING {address} from 0.0.0.0 {CEPH_INTERFACE}")
    if owner:
        mac_text = f"[{owner}]" if applet else f"[{owner.upper()}] "
        call.print_lines(f"Unicast reply from {address} {mac_text} 0.731ms")
    if applet:
        call.print_lines(f"Sent {sent} probe(s) (0 broadcast(s))")
        call.print_lines(f"Received {received} response(s) (0 request(s), 0 broadcast(s))")
    else:
        call.print_lines(
            f"Sent {sent} probes ({sent} broadcast(s))\nReceived {received} response(s)"
        )
    return received


async def busybox(call: Invocation) -> int:
    """Simulate `busybox arping`."""
    if call.arguments[:1] != ("arping",):
        raise UsageError(f"busybox: the lab supports only the arping applet, not {call.arguments}")
    return await arping(call)


async def traceroute(call: Invocation) -> int:
    """Simulate Linux's `traceroute -n [-N PARALLEL] [-w S] [-q N] [-m HOPS] ADDRESS`."""
    options = call.parse_options("-n", "-N -w -q -m", UNRECOGNIZED_OPTION_TEMPLATE)
    target = _parse_target(call, options.positional)
    max_hops, probes = int(options.get("-m") or 30), int(options.get("-q") or 3)
    call.print_lines(f"traceroute to {target} ({target}), {max_hops} hops max, 60 byte packets")
    times = "  ".join(f"0.{203 + 11 * number} ms" for number in range(probes))
    unreachable = "  ".join(f"1047.{894 - 26 * number} ms !H" for number in range(probes))
    silent = " ".join("*" for _ in range(probes))
    rows, unreachable_index = _trace_hops(call, target, max_hops)
    for number, address in enumerate(rows, 1):
        timings = unreachable if number - 1 == unreachable_index else times
        call.print_lines(
            f"{number:2}  {address}  {timings}" if address else f"{number:2}  {silent}"
        )
    return 0


async def tracepath(call: Invocation) -> int:
    """Simulate `tracepath -n [-m HOPS] ADDRESS` from iputils."""
    options = call.parse_options("-n", "-m", UNRECOGNIZED_OPTION_TEMPLATE)
    target, max_hops = _parse_target(call, options.positional), int(options.get("-m") or 30)
    rows, unreachable_index = _trace_hops(call, target, max_hops)
    call.print_lines(f" 1?: [LOCALHOST]{'':22}pmtu 1500")
    # The first hop is probed again once the path MTU is known.
    for number, address in [(1, rows[0]), *enumerate(rows, 1)]:
        if number - 1 == unreachable_index:
            # The "host unreachable" reply arrives late, while the previous hop is still awaited.
            call.print_lines(f"{number - 1:2}:  {address:<52}3061.868ms !H")
        elif address:
            reached = "reached" if address == target else ""
            call.print_lines(f"{number:2}:  {address:<52}  0.{99 + 24 * number:03}ms {reached}")
        else:
            call.print_lines(f"{number:2}:  no reply")
    if rows[-1] == target:
        call.print_lines(f"     Resume: pmtu 1500 hops {len(rows)} back {len(rows)} ")
    else:
        if unreachable_index is None:
            call.print_lines("     Too many hops: pmtu 1500")
        call.print_lines("     Resume: pmtu 1500 ")
    return 0


def _parse_target(call: Invocation, arguments: list[str]) -> str:
    """Return the only argument, which must be an address in the Ceph network."""
    (target,) = arguments
    if not is_ceph_address(target):
        raise UsageError(f"{call.name}: the lab traces only Ceph addresses: {target}")
    return target


def _trace_hops(call: Invocation, target: str, max_hops: int) -> tuple[list[str], int | None]:
    """Return the address that replies at each hop, and the index of an "unreachable" reply.

    The address is empty for a hop that does not reply. The index is None if no router reports the
    target as unreachable.
    """
    lan, gateway = call.world.ceph_lan, get_router_address(call.world, call.host)
    hops = [] if is_gateway(call.host) else [gateway]
    if lan.can_reach_monitor(call.world, call.host, target):
        return [*hops, target], None
    if lan.is_monitor_powered_off(target) and hops:
        # The gateway's ARP request gets no reply, so it reports "host unreachable" after a second.
        return [gateway, "", gateway], 2
    return [*hops, *[""] * (max_hops - len(hops))], None


async def nft(call: Invocation) -> int:
    """Simulate `nft -j list ruleset`."""
    if call.arguments != ("-j", "list", "ruleset"):
        raise UsageError(f"nft: the lab supports only `-j list ruleset`, not {call.arguments}")
    if call.user != "root":
        call.print_error("Operation not permitted (you must be root)")
        return call.fail("netlink: Error: cache initialization failed: Operation not permitted")
    entries = (
        build_gateway_ruleset(call.world.ceph_lan, get_lan_interface(call.world, call.host))
        if is_gateway(call.host)
        else []
    )
    call.print_lines(json.dumps({"nftables": [{"metainfo": _METAINFO}, *entries]}))
    return 0


def build_gateway_ruleset(lan: CephLan, interface: str = "eth0") -> list[KubeObject]:
    """Return the gateway's nftables objects, as the nat_gateway role renders them."""
    nodes, wan = (
        _build_match("saddr", _build_prefix(lan.node_network)),
        _build_match("oifname", WAN_INTERFACE),
    )
    state = {"op": "in", "left": {"ct": {"key": "state"}}, "right": ["established", "related"]}
    accepted: list[list[KubeObject]] = [
        [{"match": state}],
        [_build_match("iifname", interface), wan, nodes],
    ]
    if lan.has_interface and lan.forward_out:
        accepted.append([nodes, _build_match("daddr", _build_prefix(str(CEPH_NETWORK)))])
    if lan.has_interface and lan.forward_back:
        return_matches = (
            _build_match("iifname", CEPH_INTERFACE),
            _build_match("oifname", interface),
            _build_match("saddr", "@ceph_net"),
        )
        accepted.append([*return_matches, {"counter": {"packets": 0, "bytes": 0}}])
    masqueraded = [[nodes, wan], [nodes]] if lan.nat_everywhere else [[nodes, wan]]
    inet, nat = (
        {"family": "inet", "table": "wetopi_filter"},
        {"family": "ip", "table": "wetopi_nat"},
    )
    ceph_set = {"family": "inet", "name": "ceph_net", **inet, "type": "ipv4_addr", "handle": 2}
    return [
        {"table": {"family": "inet", "name": "wetopi_filter", "handle": 1}},
        _build_chain(inet, "forward", "filter", prio=0, policy="drop"),
        {
            "set": ceph_set
            | {
                "flags": ["interval"],
                "elem": [_build_prefix(network) for network in lan.nft_set_elements],
            }
        },
        *(_build_rule(inet, "forward", matches, "accept") for matches in accepted),
        {"table": {"family": "ip", "name": "wetopi_nat", "handle": 2}},
        _build_chain(nat, "postrouting", "nat", prio=100, policy="accept"),
        *(_build_rule(nat, "postrouting", matches, "masquerade") for matches in masqueraded),
    ]


def _build_chain(table: KubeObject, hook: str, kind: str, **extra_fields: object) -> KubeObject:
    """Build an nftables chain in the JSON format of `nft -j`."""
    return {
        "chain": {**table, "name": hook, "handle": 1, "type": kind, "hook": hook, **extra_fields}
    }


def _build_rule(
    table: KubeObject, chain: str, matches: list[KubeObject], verdict: str
) -> KubeObject:
    """Build an nftables rule in the JSON format of `nft -j`."""
    return {"rule": {**table, "chain": chain, "handle": 4, "expr": [*matches, {verdict: None}]}}


def _build_match(key: str, value: object) -> KubeObject:
    """Return an nftables expression that matches an address or an interface name."""
    ip, meta = {"payload": {"protocol": "ip", "field": key}}, {"meta": {"key": key}}
    return {"match": {"op": "==", "left": ip if key.endswith("addr") else meta, "right": value}}


def _build_prefix(network: str) -> KubeObject:
    """Return a network in CIDR notation as an nftables prefix expression."""
    address, _, length = network.partition("/")
    return {"prefix": {"addr": address, "len": int(length)}}


async def rbd(call: Invocation) -> int:
    """Simulate `rbd [--id USER] ls POOL [--format json]` and `rbd trash ls [--all]`."""
    error_template, storage = "rbd: unrecognised option '{flag}'", call.world.storage
    options = call.parse_options("--all|-a", "--format --id -p|--pool", error_template)
    match options.positional + options.get_all("-p"):
        case ["ls", pool]:
            lines, document = storage.images, format_compact_json(storage.images)
        case ["trash", "ls", pool]:
            names = storage.trash + (storage.images_being_removed if "--all" in options else [])
            rows = [{"id": f"1e7a{name[-8:]}", "name": name} for name in names]
            lines, document = [" ".join(row.values()) for row in rows], format_compact_json(rows)
        case _:
            raise UsageError(f"error: unknown option '{' '.join(options.positional)}'\n")
    if call.user != "root" or storage.rbd_fails:
        reason = "listing images failed" if call.user == "root" else "error opening pool: (13)"
        return call.fail(f"rbd: couldn't connect to the cluster!\nrbd: {reason}")
    if pool != CEPH_POOL:
        call.print_error(f"rbd: error opening pool '{pool}': (2) No such file or directory")
        return call.fail("rbd: listing images failed: (2) No such file or directory", 2)
    call.write(document if options.get("--format") == "json" else "\n".join([*lines, ""]))
    return 0


async def ceph(call: Invocation) -> int:
    """Simulate `ceph mon dump`, `osd dump` and `status`, with the main fields of their JSON."""
    options = call.parse_options("", "--format --id --connect-timeout", "ceph: invalid {flag}")
    lan = call.world.ceph_lan
    document: KubeObject = {"epoch": 8, "fsid": CEPH_FSID}
    match [*options.positional, options.get("--format")]:
        case ["mon", "dump", "json"]:
            document["mons"] = [
                {"rank": rank, "public_addrs": _build_addresses(address, MONITOR_PORTS)}
                for rank, address in enumerate(lan.monitor_ports)
            ]
        case ["osd", "dump", "json"]:
            settings = call.world.layout.ceph
            pools = sorted({CEPH_POOL, settings.pool if settings else CEPH_POOL})
            document["pools"] = [{"pool_name": name, "flags_names": "hashpspool"} for name in pools]
            document["osds"] = [
                {"osd": number, "up": 1, "public_addrs": _build_addresses(address, OSD_PORTS)}
                for number, address in enumerate(lan.osd_hosts)
            ]
        case ["status", "json"]:
            document["pgmap"] = {"pgs_by_state": [{"state_name": "active+clean", "count": 33}]}
        case _:
            raise UsageError(f"ceph: the lab does not support {call.arguments}")
    if call.user != "root" or call.world.storage.rbd_fails:
        return call.fail("[errno 13] RADOS permission denied (error connecting to the cluster)", 13)
    call.print_lines("", json.dumps(document))
    return 0


def _build_addresses(address: str, ports: tuple[int, int]) -> KubeObject:
    """Build a daemon's addresses for the two versions of Ceph's protocol."""
    listeners = zip(("v2", "v1"), ports, strict=True)
    return {"addrvec": [{"type": kind, "addr": f"{address}:{port}"} for kind, port in listeners]}
