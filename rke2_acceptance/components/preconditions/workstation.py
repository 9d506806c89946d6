"""Check the workstation's Ansible version and its SSH access to the first server (gate 0.9)."""

from dataclasses import dataclass
from typing import Final

from rke2_acceptance.cluster.queries.findings import Findings, check_all, combine_findings
from rke2_acceptance.cluster.queries.host.files import quote_path
from rke2_acceptance.cluster.queries.host.partial_results import list_unknown_reasons
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.requests import WORKSTATION
from rke2_acceptance.cluster.queries.results import Unknown, require_success
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.preconditions.bastion import (
    ToolVersion,
    check_tool_version,
    query_tool_version,
)
from rke2_acceptance.components.preconditions.finding_helpers import build_missing_setting_finding
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

ANSIBLE_PACKAGE: Final = "ansible-core"


@dataclass(frozen=True, slots=True)
class WorkstationState:
    """The workstation's Ansible version, and the server on which SSH and sudo were verified."""

    ansible: ToolVersion
    reachable_server: str | Unknown


class Workstation(Observer):
    """Queries about the machine that this process runs on."""

    @query
    def state(self) -> Query[WorkstationState]:
        """Return the Ansible version, and whether SSH and sudo work on the first server."""
        cluster, path = self.cluster, self.cluster.controller.get("ansible_playbook")
        version = query_tool_version(
            cluster, WORKSTATION, ANSIBLE_PACKAGE, f"{quote_path(str(path))} --version"
        )
        server, ansible = yield or_unknown(self._query_sudo_access()), version if path else None
        if ansible is None:
            keys = "`controller: {ansible_playbook: PATH}`"
            raise InconclusiveError(
                build_missing_setting_finding(cluster, "where ansible-playbook is", keys)
            )
        return WorkstationState(ansible, server)

    def _query_sudo_access(self) -> Query[str]:
        """Run `sudo -n true` on the first server, and return its name if that succeeds."""
        server = self.cluster.first_control_plane.name
        require_success((yield self.command_on(server, "sudo -n true")))
        return server


def check_workstation_ready(state: WorkstationState, cluster: Cluster) -> Findings:
    """Return a finding unless the workstation has the pinned version of Ansible.

    Raises:
        InconclusiveError: no version is pinned, or SSH or sudo fails on the first server.
    """
    unknown = list_unknown_reasons(state.reachable_server)
    if ANSIBLE_PACKAGE not in cluster.versions:
        keys = f"`versions: {{{ANSIBLE_PACKAGE}: VERSION}}`"
        unknown.append(
            build_missing_setting_finding(
                cluster, f"which {ANSIBLE_PACKAGE} version is required", keys
            )
        )
    return check_all(
        lambda: check_tool_version(state.ansible, cluster), lambda: combine_findings((), unknown)
    )
