"""The results that the suite must give on the healthy lab and under each fault."""

from collections.abc import Mapping
from typing import Final

from machines import topology
from machines.expectation import (
    ALL_GATES,
    ATTESTED,
    BLOCKED,
    FAIL,
    FAIL_OR_UNKNOWN,
    PASS,
    UNKNOWN,
    UNKNOWN_OR_BLOCKED,
    Expectation,
    select_gates,
)
from rke2_acceptance.procedures.gates import Phase, list_phase_gates

AUTHORIZE_OPTION: Final = "--authorize=lead"

_MACHINE_NAMES: Final = ", ".join(machine.name for machine in topology.MACHINES)
PHASE_0_ATTEST_OPTIONS: Final = (
    "--operator=Machines Lab",
    "--attest=0.3=nobody but the lab itself writes to the origin of its checkouts",
    f"--attest=0.6=the lab has no Proxmox and no snapshots, of none of {_MACHINE_NAMES}",
)
"""The options that attest the manual gates of phase 0, with statements that are true of the lab."""

READ_ONLY_SELECTION: Final = ("-m", "(gate_b or gate_c) and not drill")
_PHASE_C_SELECTION: Final = ("-m", "gate_c and not drill")
_PHASE_B_SELECTION: Final = ("-m", "gate_b")

PHASE_C_DRILLS: Final = ("C.5", "C.6")
PHASE_D_GATES: Final = tuple(gate.id for gate in list_phase_gates(Phase.D))
UNSUPPORTED_E_GATES: Final = tuple(gate.id for gate in list_phase_gates(Phase.E))
UNSUPPORTED_D2_GATES: Final = ("D2.netpol", "D2.status", "D2.connectivity", "D2.hubble", "D2.flows")
"""The gates that need a real Cilium with its tools and network. The embedded lab covers them."""

SUPPORTED_D2_GATES: Final = tuple(
    gate.id for gate in list_phase_gates(Phase.D2) if gate.id not in UNSUPPORTED_D2_GATES
)
WORKERS_JOINED_SELECTION: Final = select_gates(*PHASE_D_GATES, *SUPPORTED_D2_GATES)

GATES_BEFORE_ROUTING: Final = ("F1.a", "F1.b", "F1.nat", "F1.f")
GATES_AFTER_ROUTING: Final = (
    *("F1.c", "F1.d", "F1.e", "F1.gw", "F1.ping", "F1.trace"),
    *(f"F1.{port}" for port in topology.CEPH_PORTS),
)
F1_MEASURED_GATES: Final = ("F1.nat", "F1.f", *GATES_AFTER_ROUTING)
F1_ADDRESS_ATTEST_OPTIONS: Final = (
    "--operator=Machines Lab",
    (
        f"--attest=F1.a={topology.CEPH_GATEWAY.ip} is allocated to {topology.GATEWAY.name} by "
        f"the lab's plan"
    ),
)
_RETURN_ROUTE_ATTEST_OPTION: Final = (
    f"--attest=F1.b=the route to {topology.NODE_LAN} is part of {topology.MONITOR.name}'s "
    f"interfaces"
)
CEPH_ROUTING_SELECTION: Final = (
    *select_gates(*GATES_BEFORE_ROUTING, *GATES_AFTER_ROUTING),
    *F1_ADDRESS_ATTEST_OPTIONS,
    _RETURN_ROUTE_ATTEST_OPTION,
)


ENCRYPTION_STATUS_SELECTION: Final = select_gates("F2.enc-i")
SECRET_IN_ETCD_SELECTION: Final = select_gates("F2.enc-ii")
"""The gate that checks that the Ceph Secret is encrypted in etcd."""

_KEY_ROTATED_ATTEST_OPTION: Final = (
    "--attest=F2.enc-ii=no Ceph user has the key; the lab planted it"
)


def _expect_failed_precondition(gate: str, expected_text: str) -> Expectation:
    """Return the expectation that this gate of phase 0 fails and thereby blocks B.2."""
    return Expectation(
        "before-b",
        select_gates(gate, "B.2"),
        {gate: FAIL, "B.2": BLOCKED},
        expected_texts=(expected_text,),
    )


def _expect_phases_c_and_b(
    phase_c: Mapping[str, frozenset[str]],
    phase_b: Mapping[str, frozenset[str]],
    *expected_texts: str,
) -> tuple[Expectation, ...]:
    """Return the expectations for one run of phase C and one of phase B."""
    return (
        Expectation("phase-c", _PHASE_C_SELECTION, phase_c, expected_texts=expected_texts),
        Expectation("phase-b", _PHASE_B_SELECTION, phase_b, expected_texts=expected_texts),
    )


_PHASE_0_VERDICTS: Final[dict[str, frozenset[str]]] = {
    **{gate.id: PASS for gate in list_phase_gates(Phase.ZERO)},
    **dict.fromkeys(("0.3", "0.6"), ATTESTED),
}
EXPECTED_BEFORE_PHASE_B: Final = Expectation(
    "before-b",
    ("-m", "gate_0", *PHASE_0_ATTEST_OPTIONS),
    _PHASE_0_VERDICTS | {"0.8": frozenset({"DEFERRED"})},
    exit_codes=frozenset({0}),
    expected_texts=("RKE2 is applied on none of",),
)
"""The expected result of phase 0 on machines without RKE2."""

EXPECTED_WHEN_HEALTHY: Final = Expectation(
    "healthy",
    ("-m", "(gate_0 or gate_b or gate_c) and not drill", *PHASE_0_ATTEST_OPTIONS),
    _PHASE_0_VERDICTS | {"0.8": PASS, "B": PASS, "C": PASS},
    exit_codes=frozenset({0}),
)


def _expect_phase_f1(
    gates: Mapping[str, frozenset[str]], *expected_texts: str, exit_code: int = 1
) -> tuple[Expectation, ...]:
    """Return the expectation for one run of these gates of phase F1."""
    # An attestation is no longer valid once its gate has failed.
    attest_options = F1_ADDRESS_ATTEST_OPTIONS if "F1.a" in gates else ()
    statuses = frozenset({exit_code})
    return (
        Expectation(
            "f1", (*select_gates(*gates), *attest_options), gates, statuses, expected_texts
        ),
    )


EXPECTATIONS_BY_FAULT: Final[dict[str, tuple[Expectation, ...]]] = {
    "keepalived-killed": _expect_phases_c_and_b({"C.3": FAIL}, {"B.2": FAIL, "B.3": FAIL}),
    "vip-deleted": _expect_phases_c_and_b(
        {"C.2": FAIL_OR_UNKNOWN, "C.3": FAIL}, {"B.1": FAIL_OR_UNKNOWN, "B.3": FAIL, "B.4": FAIL}
    ),
    "etcd-member-stopped": _expect_phases_c_and_b({"C.1": FAIL}, {"B.5": FAIL}),
    "etcd-learner": _expect_phases_c_and_b({"C.1": FAIL}, {"B.5": FAIL}),
    "sshd-stopped": _expect_phases_c_and_b(
        {"C.1": UNKNOWN, "C.3[rke-cp02]": UNKNOWN},
        {"B.3": UNKNOWN, "B.5": UNKNOWN, "B.7": UNKNOWN, "B.8": UNKNOWN},
    ),
    "bastion-rate-limited": _expect_phases_c_and_b(
        {ALL_GATES: UNKNOWN_OR_BLOCKED}, {ALL_GATES: UNKNOWN}
    ),
    "host-key-changed": _expect_phases_c_and_b(
        {"C.1": UNKNOWN, "C.3[rke-cp02]": UNKNOWN},
        {"B.3": UNKNOWN, "B.5": UNKNOWN, "B.7": UNKNOWN, "B.8": UNKNOWN},
        "SHA256:",
    ),
    "kubeconfig-expired": _expect_phases_c_and_b(
        {
            "C.1": UNKNOWN_OR_BLOCKED,
            "C.2": UNKNOWN_OR_BLOCKED,
            "C.4": UNKNOWN_OR_BLOCKED,
            "C.7": UNKNOWN_OR_BLOCKED,
            "C.8": UNKNOWN_OR_BLOCKED,
        },
        {"B.1": UNKNOWN, "B.5": UNKNOWN, "B.6": UNKNOWN},
    ),
    "controller-disk-full": (
        Expectation(
            "refused",
            READ_ONLY_SELECTION,
            exit_codes=frozenset({3}),
            expected_texts=("No space left on device",),
        ),
    ),
    "controller-disk-fills": (
        Expectation(
            "stopped",
            # This run starts with an empty apply log.
            (
                "-m",
                "(gate_0 or gate_b or gate_c) and not drill and not creates",
                *PHASE_0_ATTEST_OPTIONS,
            ),
            exit_codes=frozenset({3}),
            expected_texts=("No space left on device",),
        ),
    ),
    "checkout-dirty": (_expect_failed_precondition("0.2", "main.yml"),),
    "token-readable": (_expect_failed_precondition("0.4", "mode 0644"),),
    "jump-missing": (_expect_failed_precondition("0.5", "rke-cp02"),),
    "encryption-off": (
        Expectation(
            "at-rest",
            select_gates("0.8"),
            {"0.8": FAIL},
            expected_texts=("rke-cp02", "not enabled"),
        ),
    ),
    "secrets-in-plaintext": (
        Expectation(
            "stop",
            SECRET_IN_ETCD_SELECTION,
            {"F2.enc-ii": FAIL},
            expected_texts=("CLEANUP STOP: etcd stores", "PLAINTEXT"),
        ),
        Expectation(
            "stands",
            (*SECRET_IN_ETCD_SELECTION, "--operator=Machines Lab", _KEY_ROTATED_ATTEST_OPTION),
            {"F2.enc-ii": FAIL},
            expected_texts=(
                "CLEANUP STOP is active since",
                "Secret kube-system/csi-rbd-secret exists",
            ),
        ),
        Expectation(
            "released",
            (*SECRET_IN_ETCD_SELECTION, AUTHORIZE_OPTION, "--scope=F2.enc-ii"),
            {"F2.enc-ii": UNKNOWN},
            expected_texts=("as lead authorized, and gone", "CLEANUP STOP is released"),
        ),
        Expectation("at-rest", select_gates("0.8"), {"0.8": FAIL}, expected_texts=("PLAINTEXT",)),
    ),
    "plan-replaces-another": (
        Expectation(
            "f0",
            select_gates("F0.plan"),
            {"F0.plan": FAIL},
            expected_texts=("wetopi-ops01", "replaces"),
        ),
    ),
    "plan-cut-off": (
        Expectation(
            "f0",
            select_gates("F0.plan"),
            {"F0.plan": UNKNOWN},
            expected_texts=("not a valid zip file",),
        ),
    ),
    "label-removed": (
        Expectation(
            "d2", select_gates("D2.labels"), {"D2.labels": FAIL}, expected_texts=("rke-platform02",)
        ),
        Expectation("d", select_gates("D.2"), {"D.2": FAIL}, expected_texts=("rke-platform02",)),
    ),
    "taint-removed": (
        Expectation("d", select_gates("D.3"), {"D.3": FAIL}, expected_texts=("rke-cp02",)),
    ),
    "coredns-stopped": (
        Expectation(
            "d2",
            select_gates("D2.coredns", "D2.dns", "D2.dns-utils"),
            {"D2.coredns": FAIL, "D2.dns": FAIL, "D2.dns-utils": FAIL},
        ),
    ),
    "reboot-ignored": (
        Expectation(
            "w-2",
            (*select_gates("W-2"), AUTHORIZE_OPTION),
            {"W-2": FAIL},
            expected_texts=("was not rebooted",),
        ),
    ),
    "eviction-forbidden": (
        Expectation(
            "w-1",
            (*select_gates("W-1"), AUTHORIZE_OPTION),
            {"W-1": FAIL},
            expected_texts=("machines-lab/shop",),
            expects_healthy_lab=True,
        ),
    ),
    "pod-never-terminates": (
        Expectation(
            "w-1",
            (*select_gates("W-1"), AUTHORIZE_OPTION),
            {"W-1": FAIL},
            expected_texts=("machines-lab/stuck-", "did not leave rke-platform01"),
        ),
    ),
    "agent-stopped": (
        Expectation(
            "d2", select_gates("D2.nodes"), {"D2.nodes": FAIL}, expected_texts=("rke-platform03",)
        ),
        Expectation(
            "d",
            select_gates("D.1"),
            {"D.1[rke-platform03]": FAIL},
            expected_texts=("rke2-agent", "inactive"),
        ),
    ),
    "ceph-rule-missing": _expect_phase_f1(
        {"F1.c": FAIL, "F1.ping": FAIL, "F1.3300": FAIL}, "timed out"
    ),
    "nat-everywhere": _expect_phase_f1({"F1.nat": FAIL, "F1.ping": PASS}),
    "ceph-mtu-lowered": _expect_phase_f1({"F1.e": FAIL, "F1.ping": PASS}, "MTU is 1400 bytes"),
    "ceph-leg-bare": _expect_phase_f1({"F1.gw": FAIL, "F1.3300": FAIL}, "no connected route"),
    "ceph-address-claimed": _expect_phase_f1({"F1.a": FAIL}, "replies to ARP"),
    "monitor-ports-shut": _expect_phase_f1(
        {"F1.ping": PASS, "F1.3300": FAIL, "F1.6789": FAIL},
        "port 3300: refused",
        "port 6789: timed out",
    ),
    "return-route-missing": _expect_phase_f1({"F1.c": PASS, "F1.ping": FAIL, "F1.trace": FAIL}),
    "answers-another-way": _expect_phase_f1({"F1.d": FAIL, "F1.ping": FAIL}, "reverse-path filter"),
    "ceph-route-overlaps": _expect_phase_f1({"F1.f": FAIL}, "rke-cp03", "overlaps"),
    # The suite falls back to other tools and reaches the same verdicts.
    "tools-missing": _expect_phase_f1(
        {"F1.a": ATTESTED, "F1.trace": PASS, "F1.3300": PASS, "F1.6789": PASS}, exit_code=0
    ),
}

EXPECTED_BEFORE_ROUTING: Final = Expectation(
    "before-the-flip",
    CEPH_ROUTING_SELECTION,
    {"F1.a": ATTESTED, "F1.b": ATTESTED, "F1.nat": PASS, "F1.f": PASS}
    | dict.fromkeys(GATES_AFTER_ROUTING, BLOCKED),
    expected_texts=("Ceph routing is not yet enabled",),
)


def build_f0_expectation(sha256: str) -> Expectation:
    """Return the expectation that the gateway's saved plan passes and its apply is attested.

    Args:
        sha256: The digest of the plan file on the bastion.
    """
    return Expectation(
        "f0",
        (
            *select_gates("F0.plan", "F0.apply"),
            PHASE_0_ATTEST_OPTIONS[0],
            f"--attest=F0.apply=applied {sha256}",
        ),
        {"F0.plan": PASS, "F0.apply": ATTESTED},
        exit_codes=frozenset({0}),
    )


ATTESTED_GATES: Final = ("0.3", "0.6", "F0.apply", "F1.a", "F1.b")
"""The gates that the lab attests instead of measuring."""

SEQUENTIAL_FAULTS: Final = frozenset({"secrets-in-plaintext"})
"""The faults whose runs share one apply log. Other runs are parallel, each on its own copy."""
