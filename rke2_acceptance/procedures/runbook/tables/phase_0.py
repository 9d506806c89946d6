"""Phase 0, preconditions.

Phase B depends on the gates that cover its inputs and its rollback: 0.2, 0.4, 0.5, 0.6, 0.7 and
0.9. The other gates are checked too, but block nothing.

All gates except 0.8 are about the workstation, people or the underlying machines. Their verdicts
therefore remain valid after a restore, which makes every earlier PASS about the cluster's state
stale, and also when the cluster cannot be identified. Otherwise a broken first server would block
the gates of phase B instead of failing them.
"""

from operator import attrgetter

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.procedures.model.gate import Gate, GateScope
from rke2_acceptance.procedures.runbook.phases import Phase
from rke2_acceptance.procedures.runbook.tables import deviations

_SECTION = "0. Preconditions"

GATES: tuple[Gate, ...] = (
    Gate(
        id="0.1",
        phase=Phase.ZERO,
        section=f"{_SECTION}, item 1",
        stop="the decisions are not merged: there is nothing reviewed to apply",
        queries=("checkouts.docs",),
        attestable=True,
        blocks_next_phase=False,
        about_cluster=False,
        acceptable=True,
        acceptable_before_restore=True,
        keeps_history=False,
        attestation_topic="where you saw that ADR-0004 and ADR-0005 are merged",
    ),
    Gate(
        id="0.2",
        phase=Phase.ZERO,
        section=f"{_SECTION}, item 2, STEP 0 gate",
        stop="without d553643 phases B and D fail at config templating; what nobody reviewed is "
        "not applied",
        queries=("checkouts.infrastructure",),
        about_cluster=False,
        extra_demands=(
            "HEAD must be on origin/main, or the playbooks would apply code that nobody has "
            "reviewed."
        ),
        acceptable=True,
        acceptable_before_restore=True,
        keeps_history=False,
    ),
    Gate(
        id="0.3",
        phase=Phase.ZERO,
        section=f"{_SECTION}, item 3",
        stop="main is not the reviewed line: what is applied from it was not reviewed",
        attested=True,
        blocks_next_phase=False,
        about_cluster=False,
        acceptable=True,
        acceptable_before_restore=True,
        keeps_history=False,
        attestation_topic="where you saw that branch main is protected",
    ),
    Gate(
        id="0.4",
        phase=Phase.ZERO,
        section=f"{_SECTION}, item 4",
        stop="token file missing, readable by others, or in Git: never commit it; "
        "another token locks running servers out",
        queries=("token_file.join_token",),
        about_cluster=False,
        extra_demands=(
            "The clone must have its whole history, because any commit could expose the token."
        ),
        acceptable=True,
        keeps_history=False,
    ),
    Gate(
        id="0.5",
        phase=Phase.ZERO,
        section=f"{_SECTION}, items 5 and 9",
        stop="render it anew (scripts/render-ansible-inventory.sh); the roles' token checks fail "
        "without a local, unprivileged localhost",
        queries=("ansible_hosts.rendered_inventory",),
        about_cluster=False,
        extra_demands=(
            "No group may have a host's name, and no unknown host may be in an RKE2 group, or a "
            "play would run on the wrong machines."
        ),
        acceptable=True,
        acceptable_before_restore=True,
        keeps_history=False,
    ),
    Gate(
        id="0.6",
        phase=Phase.ZERO,
        section=f"{_SECTION}, item 6",
        stop="a VM without its snapshot has no rollback: `qm snapshot <vmid> pre-rke2-apply` "
        "before phase B",
        queries=("proxmox.snapshots",),
        attestable=True,
        list_items_to_attest=attrgetter("vms_without_access"),
        about_cluster=False,
        requires=frozenset({Part.PROXMOX}),
        extra_demands="Each snapshot must be complete, or the VM could not be rolled back to it.",
        acceptable=True,
        keeps_history=False,
        attestation_topic="the snapshot's name, and the ID of each VM on which you saw it",
    ),
    Gate(
        id="0.7",
        phase=Phase.ZERO,
        section=f"{_SECTION}, item 7",
        stop="addresses that do not fit together: correct the inventory and what is rendered "
        "from it",
        queries=("group_variables.configured_variables",),
        about_cluster=False,
        acceptable=True,
        keeps_history=False,
    ),
    Gate(
        id="0.8",
        phase=Phase.ZERO,
        section=f"{_SECTION}, item 8",
        stop="plaintext visible: protection NOT confirmed, the encryption gate stays STOPped",
        queries=("rke2.applied_servers", "encryption.cluster_status"),
        blocks_next_phase=False,
        creates=True,
        deferrable=True,
        deviation=(
            "the suite inspects a Secret that it creates with a random value and then deletes; "
            "only the first bytes and the length of the value in etcd leave the host"
        ),
        extra_demands=deviations.HASH_ANNOTATIONS,
        keeps_history=False,
        covered_role=GateScope.CONTROL_PLANE,
    ),
    Gate(
        id="0.9",
        phase=Phase.ZERO,
        section=f"{_SECTION}, item 9",
        stop="verify on the controller BEFORE phases B and C; record each check with a date",
        queries=("controller.state",),
        about_cluster=False,
        acceptable=True,
        acceptable_before_restore=True,
        keeps_history=False,
    ),
)
