"""Phase F, Ceph: the gateway's interface (F0) and the route to the monitors (F1)."""

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.procedures.model.gate import Gate, GateScope
from rke2_acceptance.procedures.runbook.phases import Phase
from rke2_acceptance.procedures.runbook.tables import symptoms

_F0_SECTION = "F0, tofu NIC change"
_STOP_F0 = "plan shows any destroy; plan touches any other VM/resource; apply fails"

F0_GATES: tuple[Gate, ...] = (
    Gate(
        id="F0.plan",
        short_title="the tofu plan adds one NIC to the gateway",
        phase=Phase.F,
        title=(
            "the saved OpenTofu plan gives the gateway exactly one more NIC, and changes no "
            "other resource"
        ),
        section=_F0_SECTION,
        stop=_STOP_F0,
        queries=("tofu.saved_plan", "checkouts.tofu_plan_checkout"),
        deviation=(
            "the plan's summary counts a new NIC on an existing VM as `0 to add, 1 to change`; "
            "the gate therefore checks the saved plan (-out) as JSON"
        ),
        requires=frozenset({Part.PROXMOX}),
        extra_demands=(
            "The plan must be saved and complete, and change nothing else on the gateway, because "
            "all of the nodes' outbound traffic depends on that VM."
        ),
        acceptable=True,
        precedes_change=True,
        uses_api=False,
    ),
    Gate(
        id="F0.apply",
        short_title="the gateway's tofu plan is reviewed and applied",
        phase=Phase.F,
        title="a person reviewed the plan, identified by its SHA-256, and applied it",
        section=_F0_SECTION,
        stop=_STOP_F0,
        attested=True,
        depends_on=("F0.plan",),
        requires=frozenset({Part.PROXMOX}),
        extra_demands=(
            "The attestation must quote the plan's SHA-256, so that no unchecked plan is signed "
            "off."
        ),
        acceptable=True,
        verifies_attestation=True,
        attestation_topic="where the apply's output is kept, and the plan's SHA-256",
        uses_api=False,
    ),
)

_PRECONDITIONS_SECTION = "F1, preconditions"
_GATEWAY_SECTION = "F1, gateway checks"
_CONNECTIVITY_SECTION = "F1, CP-node connectivity"
_STOP_F1 = (
    "missing connected route, wrong next-hop, ping loss, TCP 3300/6789 closed, MTU probe failing"
)
_ALL_NODES_DEVIATION = "every node probes every monitor, whereas the runbook uses one server"
_NETCAT_DEVIATION = (
    f"{_ALL_NODES_DEVIATION}; bash's /dev/tcp is used if nc is missing or gives no usable result "
    "(busybox)"
)

F1_GATES: tuple[Gate, ...] = (
    Gate(
        id="F1.a",
        short_title="the gateway's Ceph address is allocated",
        phase=Phase.F,
        title="the gateway's address in the Ceph network is allocated, and no other host uses it",
        section=f"{_PRECONDITIONS_SECTION} (a)",
        stop=_STOP_F1,
        queries=("claimants.ceph_interface", "ceph_routing.config"),
        attested=True,
        deviation=(
            "a named person attests it; once the interface is up, the address is also probed "
            "with the arping of iputils or busybox"
        ),
        extra_demands=(
            "The attestation must name one address, and the gateway needs arping to probe it, "
            "because a duplicate address disrupts the Ceph network."
        ),
        acceptable=True,
        verifies_attestation=True,
        attestation_topic="the gateway's address in the Ceph network, and who allocated it",
        uses_api=False,
    ),
    Gate(
        id="F1.b",
        short_title="Ceph's return route has an owner",
        phase=Phase.F,
        title="the Ceph side has a return route to the node LAN, and that route has an owner",
        section=f"{_PRECONDITIONS_SECTION} (b)",
        stop=_STOP_F1,
        queries=("ceph_routing.config",),
        attested=True,
        acceptable=True,
        precedes_change=True,
        attestation_topic="who installs the return route on the Ceph hosts, and how",
        uses_api=False,
    ),
    Gate(
        id="F1.nat",
        short_title="the gateway does NAT towards the WAN only",
        phase=Phase.F,
        title="the gateway does NAT on its WAN interface, and never for the nodes' traffic to Ceph",
        section=f"{_PRECONDITIONS_SECTION} (c)",
        stop=_STOP_F1,
        queries=("rulesets.on_gateway", "routes.on_gateway", "ceph_routing.config"),
        deviation=(
            "all tables are read at once as JSON, because a rule in another table could also "
            "masquerade the nodes"
        ),
        extra_demands=(
            "No other table may translate the nodes' traffic to Ceph, because that would hide "
            "their addresses too."
        ),
        acceptable=True,
        uses_api=False,
    ),
    Gate(
        id="F1.f",
        short_title="no network overlaps Ceph's",
        phase=Phase.F,
        title=(
            "no network overlaps the Ceph network, and every node routes to it through the gateway"
        ),
        section=f"{_PRECONDITIONS_SECTION} (f)",
        stop=_STOP_F1,
        queries=(
            "routes.on_nodes",
            "routes.on_gateway",
            "routes.interfaces",
            "ceph_routing.config",
        ),
        extra_demands=(
            "The nodes' next hop must be the gateway itself, because replies would bypass another "
            "router."
        ),
        acceptable=True,
        covered_role=GateScope.WORKER,
        uses_api=False,
    ),
    Gate(
        id="F1.c",
        short_title="the gateway forwards to Ceph and back",
        phase=Phase.F,
        title="the gateway's firewall accepts traffic to the Ceph network and the return traffic",
        section=f"{_PRECONDITIONS_SECTION} (c)",
        stop=_STOP_F1,
        queries=("ceph_routing.config", "rulesets.on_gateway", "routes.interfaces"),
        depends_on=("F0.apply",),
        deviation=(
            "all tables are read at once as JSON, because `list chain` does not print the "
            "contents of sets; the OSDs' ports 6800 to 7300 are evaluated too"
        ),
        extra_demands=("Some OSD ports must be forwarded, because otherwise every volume hangs."),
        acceptable=True,
        keeps_history=False,
        uses_api=False,
    ),
    Gate(
        id="F1.d",
        short_title="the gateway's reverse-path filter drops no ping",
        phase=Phase.F,
        title="the gateway's reverse-path filter drops none of the nodes' pings to the monitors",
        section=f"{_PRECONDITIONS_SECTION} (d)",
        stop=_STOP_F1,
        queries=("ceph_routing.config", "kernels.settings", "kernels.drops"),
        depends_on=("F0.apply",),
        deviation=(
            "an interface's effective setting is the greater of its value and that of `all`, "
            "not `default`; the drop counter is also compared"
        ),
        acceptable=True,
        keeps_history=False,
        uses_api=False,
        causes_if_inconclusive=(Cause.GATEWAY_DOWN, "F1.gw", "F1.ping"),
    ),
    Gate(
        id="F1.e",
        short_title="MTU 1500 to every Ceph monitor",
        phase=Phase.F,
        title=(
            "1500-byte packets reach every monitor unfragmented, and larger ones are rejected "
            "as too long"
        ),
        section=f"{_PRECONDITIONS_SECTION} (e)",
        stop=_STOP_F1,
        queries=("ceph_routing.config", "ping.mtu_probes"),
        depends_on=("F0.apply",),
        deviation=(
            "every node probes every monitor, because a probe of the gateway's address would "
            "not cross VLAN 2"
        ),
        extra_demands=(
            "Larger packets must be rejected with an error, because silent drops make connections "
            "hang."
        ),
        acceptable=True,
        keeps_history=False,
        covered_role=GateScope.WORKER,
        uses_api=False,
        symptom_of=symptoms.CEPH_PATH,
    ),
    Gate(
        id="F1.gw",
        short_title="the gateway has its route into the Ceph network",
        phase=Phase.F,
        title="the gateway has a connected route into the Ceph network, from the allocated address",
        section=_GATEWAY_SECTION,
        stop=_STOP_F1,
        queries=("ceph_routing.config", "routes.on_gateway", "routes.interfaces"),
        depends_on=("F0.apply",),
        acceptable=True,
        keeps_history=False,
        uses_api=False,
    ),
    Gate(
        id="F1.ping",
        short_title="every Ceph monitor answers every ping",
        phase=Phase.F,
        title="every node pings every monitor without packet loss",
        section=_CONNECTIVITY_SECTION,
        stop=_STOP_F1,
        queries=("ceph_routing.config", "ping.to_monitors"),
        depends_on=("F0.apply",),
        deviation=_ALL_NODES_DEVIATION,
        acceptable=True,
        keeps_history=False,
        covered_role=GateScope.WORKER,
        uses_api=False,
        symptom_of=symptoms.CEPH_ROUTE,
    ),
    Gate(
        id="F1.trace",
        short_title="only the gateway lies between nodes and monitors",
        phase=Phase.F,
        title="the gateway is the only hop between every node and every monitor",
        section=_CONNECTIVITY_SECTION,
        stop=_STOP_F1,
        queries=("ceph_routing.config", "routes.on_nodes", "routes.interfaces", "hops.to_monitors"),
        depends_on=("F0.apply",),
        deviation=(
            f"{_ALL_NODES_DEVIATION}; the runbook gives both 10.72.0.1 and 10.72.0.2 as the "
            "gateway's address; the gate accepts any of its addresses on the node LAN as the first "
            "hop; a monitor that does not reply is only a warning if one of its ports is open; "
            "three probes are sent at a time, since a monitor may rate-limit its "
            "replies; tracepath is used where traceroute gives no usable result"
        ),
        acceptable=True,
        keeps_history=False,
        covered_role=GateScope.WORKER,
        uses_api=False,
        symptom_of=symptoms.CEPH_PATH,
    ),
    Gate(
        id="F1.3300",
        short_title="port 3300 of every Ceph monitor is open",
        phase=Phase.F,
        title="every monitor's port 3300 (msgr2) accepts connections from every node",
        section=_CONNECTIVITY_SECTION,
        stop=_STOP_F1,
        queries=("ceph_routing.config", "tcp_probe.msgr2"),
        depends_on=("F0.apply",),
        deviation=_NETCAT_DEVIATION,
        acceptable=True,
        keeps_history=False,
        covered_role=GateScope.WORKER,
        uses_api=False,
        symptom_of=symptoms.CEPH_PATH,
    ),
    Gate(
        id="F1.6789",
        short_title="port 6789 of every Ceph monitor is open",
        phase=Phase.F,
        title="every monitor's port 6789 (msgr1) accepts connections from every node",
        section=_CONNECTIVITY_SECTION,
        stop=_STOP_F1,
        queries=("ceph_routing.config", "tcp_probe.msgr1"),
        depends_on=("F0.apply",),
        deviation=_NETCAT_DEVIATION,
        acceptable=True,
        keeps_history=False,
        covered_role=GateScope.WORKER,
        uses_api=False,
        symptom_of=symptoms.CEPH_PATH,
    ),
)

GATES: tuple[Gate, ...] = (*F0_GATES, *F1_GATES)
