"""The sentence with which a health run says what it has checked."""

import shlex
from collections.abc import Iterable

from rke2_acceptance.cluster.inventory.access import API_ONLY, Access
from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.common.messages.text import format_count, format_first_names
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.health.results import VERSIONS
from rke2_acceptance.records.report.findings import as_list
from rke2_acceptance.records.standing.commands import parse_target_options
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.records.applylog.record import GateRecord


def describe_cluster(cluster: Cluster, records: Iterable[GateRecord]) -> str:
    """Return the version, the CNI and the nodes, as far as this run knows them."""
    if cluster.is_undiscovered or cluster.is_partial:
        return ""
    versions = [str(item) for record in records for item in as_list(record.facts.get(VERSIONS))]
    product = f"RKE2 {format_first_names(versions, 3)}" if versions else "RKE2"
    if cluster.network.cni is not Cni.OTHER:
        product += f" with {cluster.network.cni.capitalize()}"
    groups = []
    for role, nodes in (("server", cluster.control_planes), ("agent", cluster.workers)):
        if nodes:
            names = format_first_names([node.name for node in nodes], 3)
            groups.append(f"{format_count(len(nodes), role)} ({names})")
    return to_single_line(f"{product} on {' and '.join(groups)}")


def format_ssh_command(subcommand: str, cluster: Cluster, run_command: str) -> str:
    """Return the command that runs a subcommand over SSH on the same cluster as `run_command`."""
    options = parse_target_options(run_command)
    if cluster.is_api_only and cluster.discovered:
        options.insert(0, f"--ssh={'SERVER' if cluster.is_undiscovered else cluster.admin_host}")
    return to_single_line(shlex.join([COMMAND_NAME, subcommand, *options]))


def describe_unreached(cluster: Cluster, typed: str) -> str:
    """Return what a run without SSH does not check and the command that does, or else "".

    `typed` is the run's own command line.
    """
    if not cluster.is_api_only:
        return ""
    kubelets = "" if cluster.access >= Access.PROXY else "kubelets, "
    subjects = f"etcd, certificates, {kubelets}disks and hosts"
    command = format_ssh_command("health", cluster, typed)
    return to_single_line(f"{API_ONLY}: {subjects} were not checked. For those: `{command}`")
