"""Phase 0, preconditions (runbook, "0. Preconditions")."""

import secrets
from dataclasses import replace
from typing import TYPE_CHECKING

from rke2_acceptance.api import check_all, gate, require_no_findings
from rke2_acceptance.cluster.queries.gate_warnings import record_warnings
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.components.preconditions.ansible_hosts import (
    check_ansible_inventory,
    list_ansible_warnings,
)
from rke2_acceptance.components.preconditions.checkouts import (
    NoCheckout,
    allow_untracked_files,
    check_infrastructure_checkout,
    check_required_adrs_merged,
    require_adrs_attested,
    summarize_checkout,
)
from rke2_acceptance.components.preconditions.group_variables import (
    check_group_vars_match_inventory,
    check_network_settings_consistent,
    summarize_compared_settings,
)
from rke2_acceptance.components.preconditions.proxmox import (
    allow_deleted_snapshots,
    check_vm_snapshots_predate_rke2,
    require_inaccessible_vms_attested,
    summarize_vm_snapshots,
)
from rke2_acceptance.components.preconditions.token_file import check_join_token_file
from rke2_acceptance.components.preconditions.workstation import check_workstation_ready
from rke2_acceptance.components.secrets.at_rest import check_secret_encrypted
from rke2_acceptance.components.secrets.encryption import (
    check_encryption_enabled,
    exclude_pending_servers,
    get_encryption_defer_reason,
    wait_for_encryption_status,
)

from ..helpers import Defer, Record, Statement, join_words

if TYPE_CHECKING:
    from rke2_acceptance.api import Cluster, Wait
    from rke2_acceptance.components.nodes.rke2 import Rke2
    from rke2_acceptance.components.preconditions.ansible_hosts import AnsibleHosts
    from rke2_acceptance.components.preconditions.checkouts import Checkouts
    from rke2_acceptance.components.preconditions.group_variables import AnsibleGroupVariables
    from rke2_acceptance.components.preconditions.proxmox import Proxmox
    from rke2_acceptance.components.preconditions.token_file import TokenFiles
    from rke2_acceptance.components.preconditions.workstation import Workstation
    from rke2_acceptance.components.secrets.at_rest import ProbeSecret
    from rke2_acceptance.components.secrets.encryption import Encryption
    from rke2_acceptance.session.run import Run


@gate(
    "0.1",
    claim="ADR-0004 and ADR-0005 are merged in the docs repository",
    label="ADR-0004 and ADR-0005 are merged",
)
def test_the_decisions_are_merged(
    checkouts: Checkouts, statement: Statement, cluster: Cluster, record: Record
) -> None:
    """Runbook 0.1: ADR-0004 and ADR-0005 merged in docs main (merge commit 5740404).

    STOP: the decisions are not merged.
    """
    docs = checkouts.docs() if "docs" in cluster.controller else None
    if docs is None or isinstance(docs.checkout, NoCheckout):
        require_adrs_attested(statement, cluster)
        return
    summary = summarize_checkout(docs.checkout)
    record("docs", summary)
    require_no_findings(check_required_adrs_merged(docs))
    record(
        "observed",
        f"The docs checkout is at commit {summary['head']}, and both decisions are merged.",
    )


@gate(
    "0.2",
    claim=(
        "the infrastructure checkout has the config-directory fix, is on the reviewed branch and "
        "is clean"
    ),
    label="infrastructure checkout: reviewed and clean",
)
def test_the_infrastructure_checkout_is_reviewed_and_clean(
    checkouts: Checkouts, record: Record, run: Run
) -> None:
    """Runbook 0.2, STEP 0 gate: `log --oneline -1` shows d553643 or a verified descendant.

    STOP: 8d836e8 is no longer sufficient.
    """
    infrastructure = checkouts.infrastructure()
    summary = summarize_checkout(infrastructure.checkout)
    record("infrastructure", summary)
    state = "is clean"
    if run.is_after_done:
        checkout, warnings = allow_untracked_files(infrastructure.checkout)
        infrastructure = replace(infrastructure, checkout=checkout)
        record_warnings(record, warnings)
        state = "has no modified file"
    require_no_findings(check_infrastructure_checkout(infrastructure))
    record(
        "observed",
        f"The infrastructure checkout {state} at commit {summary['head']}, which includes the fix.",
    )


@gate(
    "0.3",
    claim="branch main is protected: changes are merged only by reviewed pull requests",
    label="branch main is protected",
)
def test_main_is_protected(statement: Statement) -> None:
    """Runbook 0.3: main is the reviewed line; all changes land by PR; never commit to it directly.

    STOP: main is not protected.
    """
    statement()


@gate(
    "0.4",
    claim=(
        "the join token on the workstation has 32 hex characters and mode 600, and is not tracked "
        "by Git"
    ),
    label="join token: private, not tracked by Git",
)
def test_the_join_token_is_private(token_file: TokenFiles, record: Record) -> None:
    """Runbook 0.4: `stat -c '%a' ansible/files/rke2/node-token` → 600; 32 hex; never commit it.

    STOP: missing, or not 0600.
    """
    require_no_findings(check_join_token_file(token_file.join_token()))
    record(
        "observed",
        "The file of the join token has mode 600 and holds 32 hexadecimal characters. Git does "
        "not track it.",
    )


@gate(
    "0.5",
    claim=(
        "the rendered Ansible inventory is private, includes localhost, and reaches every VM "
        "through the bastion"
    ),
    label="Ansible reaches every VM through the bastion",
)
def test_the_ansible_inventory_reaches_every_vm(
    ansible_hosts: AnsibleHosts, cluster: Cluster, record: Record
) -> None:
    """Runbook 0.5: mode 600, ProxyJump for every non-bastion VM; 0.9: an ungrouped localhost.

    STOP: render the inventory again.
    """
    inventory = ansible_hosts.rendered_inventory()
    record_warnings(record, list_ansible_warnings(inventory, cluster))
    require_no_findings(check_ansible_inventory(inventory, cluster))
    record(
        "observed",
        "The rendered inventory is private and lists "
        f"{format_count(len(inventory.hosts), 'host')}, including localhost. It reaches the VMs "
        f"through {cluster.admin_host}.",
    )


@gate(
    "0.6",
    claim=(
        "each VM has the Proxmox snapshot pre-rke2-apply, from before the first rke2-server start"
    ),
    label="each VM has its Proxmox snapshot",
)
def test_each_vm_has_its_snapshot(
    proxmox: Proxmox, statement: Statement, cluster: Cluster, record: Record, run: Run
) -> None:
    """Runbook 0.6: `qm snapshot <vmid> pre-rke2-apply` of every VM, from its Proxmox node.

    STOP: a VM without its snapshot has no rollback.
    """
    snapshots = proxmox.snapshots()
    times = summarize_vm_snapshots(snapshots, cluster)
    record("snapshots", times)
    if run.is_after_done:
        snapshots, warnings = allow_deleted_snapshots(snapshots)
        record_warnings(record, warnings)
    findings = check_all(
        lambda: check_vm_snapshots_predate_rke2(snapshots, cluster.limits),
        lambda: require_inaccessible_vms_attested(statement, cluster),
    )
    require_no_findings(findings)
    if taken := sorted(times[vm.machine] for vm in snapshots.vms):
        record(
            "observed",
            f"Proxmox lists the snapshot for {format_count(len(taken), 'VM')}, taken between "
            f"{taken[0]} and {taken[-1]}.",
        )
    elif snapshots.first_start:
        record("observed", "Proxmox no longer lists the snapshot for any VM.")


@gate(
    "0.7",
    claim=(
        "the network settings are consistent: VIP and nodes are in the node LAN, networks do not "
        "overlap, and TLS names match"
    ),
    label="addresses, networks and TLS names agree",
)
def test_the_clusters_facts_agree(
    group_variables: AnsibleGroupVariables, cluster: Cluster, record: Record
) -> None:
    """Runbook 0.7: VIP in the node LAN, disjoint CIDRs, tls-san = VIP and servers.

    STOP: the network settings are inconsistent.
    """
    compared = summarize_compared_settings(cluster)
    record("compared", compared)
    findings = check_all(
        lambda: check_network_settings_consistent(cluster),
        lambda: check_group_vars_match_inventory(group_variables.configured_variables(), cluster),
    )
    require_no_findings(findings)
    record(
        "observed",
        f"The VIP {cluster.network.vip} and the nodes are in {compared['node LAN']}, which "
        f"overlaps neither the pod network {compared['pods']} nor the service network "
        f"{compared['services']}.",
    )


@gate(
    "0.8",
    claim=(
        "Secrets are encrypted at rest, according to every server's status and to the data in etcd"
    ),
    label="Secrets are encrypted at rest",
)
def test_secrets_are_encrypted_at_rest(
    *,
    rke2: Rke2,
    encryption: Encryption,
    probe_secret: ProbeSecret,
    wait: Wait,
    defer: Defer,
    record: Record,
) -> None:
    """Runbook 0.8: the measured-protection checks (i) and (ii); deferred until phase B.

    STOP: plaintext visible: protection NOT confirmed.
    """
    if reason := get_encryption_defer_reason(rke2.applied_servers(), encryption.cluster):
        defer(reason)
    servers = sorted(rke2.applied_servers().names)
    record("covered", servers)
    limits = encryption.cluster.limits
    cluster = encryption.cluster
    poll = encryption.cluster_status.polling()
    status = wait_for_encryption_status(poll, wait, limits, within=limits.encryption_settles)
    status, pending = exclude_pending_servers(status, rke2.applied_servers())
    secret = {"apiVersion": "v1", "kind": "Secret", "stringData": {"value": secrets.token_hex(32)}}
    require_no_findings(
        check_all(
            lambda: check_encryption_enabled(status, cluster),
            lambda: check_secret_encrypted(probe_secret.create_and_read(secret)),
        )
    )
    if pending:
        defer(f"Secrets are encrypted so far, but RKE2 is not applied on {join_words(pending)} yet")
    record(
        "observed",
        f"Encryption is enabled on {join_words(servers)}, and etcd stored a new test Secret as "
        "ciphertext.",
    )


@gate(
    "0.9",
    claim=(
        "the workstation is ready: its venv has ansible-core, and it has SSH access to cp01 with "
        "sudo"
    ),
    label="workstation: Ansible and sudo are ready",
)
def test_the_controller_is_ready(controller: Workstation, cluster: Cluster, record: Record) -> None:
    """Runbook 0.9: ansible-core 2.21.3 in the venv; the SSH path opens a sudo-capable shell.

    STOP: verify before phases B and C.
    """
    state = controller.state()
    record("ansible-core", str(state.ansible.version))
    require_no_findings(check_workstation_ready(state, cluster))
    record(
        "observed",
        f"The workstation has ansible-core {state.ansible.version}, and sudo works over SSH on "
        f"{cluster.first_control_plane.name}.",
    )
