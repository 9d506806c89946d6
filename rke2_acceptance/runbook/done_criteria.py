"""The Definition of Done: section 35 of the master plan, as the runbook maps it to gates.

The evidence for a criterion is the verdicts of its gates. The runbook notes that no gate can meet
two of the criteria, so those are never shown as met.
"""

from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.procedure.done_criteria import Criterion, CriterionKind

DONE_CRITERIA: tuple[Criterion, ...] = (
    Criterion("35.1", "losing one control plane does not break the API", ("C.6", "F6-2", "F6-2R")),
    Criterion("35.1", "etcd has the expected quorum", ("B.5", "C.1", "F6-1", "F6-1R")),
    Criterion(
        "35.1",
        "the nodes are reproducible from infrastructure as code",
        ("0.2", "0.5", "0.9", "E.0"),
        note="the gates check checkout, inventory and tools; none runs a second play (changed=0) "
        "or a rollback to pre-rke2-apply",
    ),
    Criterion(
        "35.1",
        "no customer workload on control planes",
        ("C.7", "C.8", "D.2", "D.3", "D2.sched"),
        requires=frozenset({Part.AGENTS, Part.SERVER_TAINT}),
    ),
    Criterion(
        "35.1",
        "the snapshot works and the restore is tested",
        ("P1", "P2", "P3", "P4", "F6-3", "F6-3.journal", "F6-1R", "F6-2R"),
        note="only a restore that really ran counts",
    ),
    Criterion("35.1/35.2", "a drained and a rebooted worker come back", ("W-1", "W-2")),
    Criterion("35.2", "pod to pod and pod to service", ("D2.connectivity",)),
    Criterion("35.2", "DNS", ("D2.dns", "D2.dns-utils")),
    Criterion("35.2", "Hubble sees flows", ("D2.hubble", "D2.flows")),
    Criterion(
        "35.2",
        "no CIDRs overlap",
        ("0.7", "F1.f", "D2.ciliumnodes"),
        requires=frozenset({Part.RUNBOOK_SITE}),
    ),
    Criterion(
        "35.2",
        "Ceph is reachable from the nodes",
        ("F1.ping", "F1.trace", "F1.3300", "F1.6789", "F2.bound"),
    ),
    Criterion(
        "35.2",
        "DSR shown by packet capture",
        kind=CriterionKind.GAP,
        note="edge and DSR come after phase G",
        requires=frozenset({Part.RUNBOOK_SITE, Part.CILIUM}),
    ),
    Criterion(
        "35.3",
        "storage: a volume is created, persists, survives its pod, and is removed",
        ("F2.bound", "F2.b", "F2.c", "F2.d"),
    ),
    Criterion(
        "35.3",
        "storage: performance",
        ("F2.bound", "F2.e"),
        note="a PVC binds within a minute, with no driver error; no gate measures throughput",
    ),
    Criterion("35.4", "Argo CD reconciles from Git", ("G.5", "G.6", "G.7", "G.8")),
    Criterion("35.4", "drift is detectable", ("G.9",)),
    Criterion("35.4", "Git keeps the desired state", ("G.6",), note="prune and selfHeal are on"),
    Criterion(
        "35.4",
        "rollback proved",
        kind=CriterionKind.DOCUMENTED,
        note="the Git revert is exercised only in a real incident",
        requires=frozenset({Part.RUNBOOK_SITE, Part.ARGOCD}),
    ),
)
