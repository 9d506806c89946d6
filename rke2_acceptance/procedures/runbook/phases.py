"""The phases of the bring-up runbook."""

from typing import Final

from rke2_acceptance.procedures.model.gate import Step


class Phase(Step):
    """The runbook's phases in execution order."""

    ZERO = "0"
    B = "B"
    # One run of the playbook may apply both B and C.
    C = "C"
    F6 = "F6"
    E = "E"
    D = "D"
    # D2 and W need Ready workers, so they follow E and D.
    D2 = "D2"
    W = "W"
    F = "F"
    G = "G"


PHASE_TITLES: Final[dict[Step, str]] = {
    Phase.ZERO: "preconditions",
    Phase.B: "the first server",
    Phase.C: "three servers with etcd quorum",
    Phase.F6: "snapshot, outage and restore drills",
    Phase.E: "Cilium",
    Phase.D: "the workers join",
    Phase.D2: "validation of the whole cluster",
    Phase.W: "drain and reboot drills on the workers",
    Phase.F: "Ceph storage",
    Phase.G: "Argo CD",
}
