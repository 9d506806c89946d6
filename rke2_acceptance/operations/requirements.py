"""Finds the settings, tools, files and logins that the gates need and lack.

`ping` reports them for all phases, and an adoption for the phases that it is about to run. They
are only warnings, because each can be provided at any time before its gate runs.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.commands import (
    build_path_prefix,
    get_kubeconfig_path,
    get_tool_path,
)
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.queries.host.files import quote_path
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.requests import WORKSTATION, CommandResult, Result
from rke2_acceptance.cluster.queries.results import Unknown, require_executed, stderr_reason
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import join_abbreviated
from rke2_acceptance.components.argocd.cli import ArgoCdCli
from rke2_acceptance.components.argocd.manifest import get_manifest_path
from rke2_acceptance.components.ceph.inventory_keys import find_ceph_client, get_sudo_prefixes
from rke2_acceptance.components.preconditions.bastion import (
    get_bastion_hosts_json_path,
    get_bastion_playbook_path,
)
from rke2_acceptance.components.preconditions.checkouts import get_bastion_checkout_location
from rke2_acceptance.drills.notes import format_notes
from rke2_acceptance.procedures.runbook.phases import Phase
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.procedures.model.gate import Step


@dataclass(frozen=True, slots=True)
class _GateGroup:
    """The gates of some phases, which run only on a cluster that has all of the `parts`."""

    subject: str
    phases: tuple[Phase, ...]
    parts: tuple[Part, ...] = (Part.RUNBOOK_SITE,)

    def __str__(self) -> str:
        return f"the gates for {self.subject}"


_PRECONDITIONS: Final = _GateGroup("the preconditions", (Phase.ZERO,))
_PROXMOX: Final = _GateGroup("Proxmox", (Phase.ZERO,), (Part.RUNBOOK_SITE, Part.PROXMOX))
_SERVERS: Final = _GateGroup("the servers", (Phase.B, Phase.C, Phase.F6))
_RESTORE: Final = _GateGroup("the restore test", (Phase.F6,))
_LATER_PHASES: Final = _GateGroup(
    "phases E to G", (Phase.E, Phase.D, Phase.D2, Phase.W, Phase.F, Phase.G)
)
_CILIUM: Final = _GateGroup("Cilium", (Phase.E,), (Part.RUNBOOK_SITE, Part.CILIUM))
_CILIUM_CLI: Final = _GateGroup("Cilium", (Phase.E, Phase.D2), (Part.CILIUM, Part.CILIUM_CLI))
_HUBBLE: Final = _GateGroup("Hubble", (Phase.E, Phase.D2), (Part.CILIUM_CLI, Part.HUBBLE))
_CEPH: Final = _GateGroup("Ceph", (Phase.F,), (Part.RUNBOOK_SITE, Part.CEPH))
_TOFU: Final = _GateGroup("Ceph", (Phase.F,), (*_CEPH.parts, Part.PROXMOX))
_ARGOCD: Final = _GateGroup("Argo CD", (Phase.G,), (Part.RUNBOOK_SITE, Part.ARGOCD))


@dataclass(frozen=True, slots=True)
class _Requirement:
    """A tool or a file on a host. `command` exits 0 if the gates would find it."""

    gates: _GateGroup
    host: str
    name: str
    command: str
    advice: str


def _tool(gates: _GateGroup, host: str, *programs: str, path_prefix: str = "") -> _Requirement:
    """Return the requirement that the host has one of these programs."""
    lookups = (f"{path_prefix}command -v {quote_path(name)}" for name in programs)
    return _Requirement(gates, host, " or ".join(programs), " || ".join(lookups), "install it")


def _file(gates: _GateGroup, host: str, path: str, advice: str = "provide it") -> _Requirement:
    """Return the requirement that the file or directory is readable. It is never read here."""
    return _Requirement(gates, host, path, f"test -r {quote_path(path)}", advice)


@dataclass(frozen=True, slots=True)
class _Login:
    """A login on a host. It is tested only if the tools and files in `needs` were found there."""

    gates: _GateGroup
    host: str
    name: str
    test: Query[object]
    needs: tuple[str, ...] = ()


class Requirements(Observer):
    """Queries for what the gates need besides the nodes."""

    @query
    def warnings(self, phases: Collection[Step] = tuple(Phase)) -> Query[list[str]]:
        """Return notes on what the gates of these phases lack, or what could not be checked."""
        cluster = self.cluster

        def is_selected(gates: _GateGroup) -> bool:
            has_phase = any(phase in phases for phase in gates.phases)
            return has_phase and all(map(cluster.has, gates.parts))

        notes = [
            f"{gates} need `{key}`; set it in {cluster.source.name}"
            for gates, key, value in _list_settings(cluster)
            if is_selected(gates) and not value
        ]
        results: dict[_Requirement, Result] = yield {
            item: self.command_on(item.host, item.command)
            for item in (*_list_files(cluster), *_list_tools(cluster))
            if is_selected(item.gates)
        }
        results = self.or_placeholder(results.copy, {})
        missing = []
        unreached = set()
        for item, result in results.items():
            if not isinstance(result, CommandResult):
                unreached.add(item.host)
            elif result.rc != 0:
                missing.append(item)
        notes += _describe_missing(missing)
        notes += yield from _test_logins(
            login
            for login in self._list_logins()
            if is_selected(login.gates)
            and login.host not in unreached
            and not any(item.host == login.host and item.name in login.needs for item in missing)
        )
        if unreached:
            names = join_abbreviated(sorted(unreached))
            notes.append(
                f"the tools on {names} were not checked, because no command could be run there; "
                "check the SSH login"
            )
        return notes

    def _list_logins(self) -> Iterator[_Login]:
        """Yield the logins. Their tests only read, and need no more access than the gates."""
        cluster = self.cluster
        admin_host = cluster.admin_host
        vm_ids = {
            node.name: vm.vm_id
            for vm in cluster.vms.values()
            if vm and (node := cluster.find_proxmox_node(vm))
        }
        for host, vm_id in vm_ids.items():
            test = self._run(host, f"{get_sudo_prefixes(cluster)[host]}qm listsnapshot {vm_id}")
            yield _Login(_PROXMOX, host, "a login that can run qm", test)
        kubeconfig = get_kubeconfig_path(cluster)
        kubectl = get_tool_path(cluster, "kubectl")
        test = self._run(admin_host, f"KUBECONFIG={kubeconfig} {kubectl} get namespace kube-system")
        yield _Login(_LATER_PHASES, admin_host, "a working kubeconfig", test, (kubeconfig, kubectl))
        if cluster.gateway:
            test = self._run(cluster.gateway.name, "sudo -n nft -j list ruleset")
            yield _Login(_CEPH, cluster.gateway.name, "sudo and nft", test)
        if cluster.ceph and (client := find_ceph_client(cluster, "rbd")):
            host, rbd = client
            test = self._run(host, f"{rbd} ls {quote_path(cluster.ceph.pool)} --format json")
            yield _Login(_CEPH, host, "a login to Ceph's pool", test, ("rbd",))
        test = self.observer_for(ArgoCdCli).require_login.subquery()
        yield _Login(_ARGOCD, admin_host, "a current `argocd login`", test, (kubeconfig, "argocd"))

    def _run(self, host: str, command: str) -> Query[None]:
        """Raise `InconclusiveError` unless the command succeeds. Its output stays on the host."""
        result = yield self.command_on(host, f"{command} >/dev/null")
        output = require_executed(result)
        if output.rc != 0:
            hint = Diagnose(f"on {host}: {command}")
            raise InconclusiveError(Finding(stderr_reason(output), where=host, hint=hint))


def _test_logins(logins: Iterable[_Login]) -> Query[list[str]]:
    """Return notes for each kind of login that fails, with the first host's error and advice."""
    results = yield {login: or_unknown(login.test) for login in logins}
    failures: dict[str, dict[str, str]] = {}
    for login, result in results.items():
        if isinstance(result, Unknown):
            failures.setdefault(f"{login.gates} need {login.name}", {})[login.host] = result.reason
    notes = []
    for need, reasons in failures.items():
        hosts = list(reasons)
        notes += format_notes(f"{need} on {join_abbreviated(hosts)}", reasons[hosts[0]])
    return notes


def _describe_missing(missing: Iterable[_Requirement]) -> list[str]:
    """Return one sentence for each missing tool or file, with the hosts that lack it."""
    hosts_by_sentence: dict[str, list[str]] = {}
    for item in missing:
        sentence = f"{item.gates} need {item.name}; {item.advice}"
        hosts_by_sentence.setdefault(sentence, []).append(item.host)
    return [f"{text} on {join_abbreviated(hosts)}" for text, hosts in hosts_by_sentence.items()]


def _list_settings(cluster: Cluster) -> Iterator[tuple[_GateGroup, str, object]]:
    """Yield the optional inventory keys without which a gate would be UNKNOWN, and their values."""
    for key in ("infrastructure", "ansible_playbook", "node_token", "hosts_json"):
        yield _PRECONDITIONS, f"controller.{key}", cluster.controller.get(key)
    yield _CILIUM, "operations.kubeconfig", cluster.operations.get("kubeconfig")
    yield _CEPH, "ceph", cluster.ceph
    yield _CEPH, "gateway", cluster.gateway
    yield _CEPH, "network.ceph", cluster.network.ceph
    yield _TOFU, "tofu", cluster.tofu
    yield _ARGOCD, "versions.argocd", cluster.versions.get("argocd")
    for key in ("infrastructure_repository", "argocd_repository_secret", "argocd_manifest_sha256"):
        yield _ARGOCD, f"names.{key}", cluster.names.get(key)


def _list_files(cluster: Cluster) -> Iterator[_Requirement]:
    """Yield the files and checkouts that the operator provides for the gates."""
    for key in ("infrastructure", "node_token", "hosts_json"):
        if path := cluster.controller.get(key):
            advice = f"correct `controller.{key}`, or provide it"
            yield _file(_PRECONDITIONS, WORKSTATION, str(path), advice)
    if path := cluster.controller.get("docs"):
        yield _file(_PRECONDITIONS, WORKSTATION, str(path), "attest gate 0.1, or clone it")
    admin_host = cluster.admin_host
    yield _file(_LATER_PHASES, admin_host, get_bastion_checkout_location(cluster).path, "clone it")
    yield _file(_LATER_PHASES, admin_host, get_kubeconfig_path(cluster))
    yield _file(_CILIUM, admin_host, get_bastion_hosts_json_path(cluster))
    if tofu := cluster.tofu:
        host = WORKSTATION if tofu.on_workstation else admin_host
        yield _file(_TOFU, host, f"{tofu.chdir}/{tofu.plan}", "in phase F, save the plan")
    if cluster.versions.get("argocd"):
        yield _file(_ARGOCD, admin_host, get_manifest_path(cluster), "update the checkout")


def _list_tools(cluster: Cluster) -> Iterator[_Requirement]:
    """Yield the tools that the gates run, where those gates look for them."""
    admin_host = cluster.admin_host
    path_prefix = build_path_prefix(cluster)
    tool_path = partial(get_tool_path, cluster)
    yield _tool(_PRECONDITIONS, WORKSTATION, "git")
    if path := cluster.controller.get("ansible_playbook"):
        yield _tool(_PRECONDITIONS, WORKSTATION, str(path))
    yield _tool(_SERVERS, admin_host, "ping")
    for node in cluster.control_planes:
        yield _tool(_SERVERS, node.name, "curl")
        yield _tool(_RESTORE, node.name, "flock")
        yield _tool(_RESTORE, node.name, "ss")
    yield _tool(_LATER_PHASES, admin_host, "git")
    yield _tool(_LATER_PHASES, admin_host, tool_path("kubectl"))
    yield _tool(_CILIUM, admin_host, get_bastion_playbook_path(cluster))
    yield _tool(_CILIUM, admin_host, tool_path("helm"))
    yield _tool(_CILIUM_CLI, admin_host, tool_path("cilium"))
    yield _tool(_HUBBLE, admin_host, tool_path("hubble"))
    if cluster.tofu and cluster.tofu.on_workstation:
        yield _tool(_TOFU, WORKSTATION, cluster.tofu.program)
    elif cluster.tofu:
        yield _tool(_TOFU, admin_host, cluster.tofu.program, path_prefix=path_prefix)
    if cluster.gateway:
        yield _tool(_CEPH, cluster.gateway.name, "arping", "busybox")
    for node in cluster.nodes:
        yield _tool(_CEPH, node.name, "ping")
        yield _tool(_CEPH, node.name, "traceroute", "tracepath")
    if rbd_host := cluster.names.get("rbd_host"):
        yield _tool(_CEPH, rbd_host, "rbd")
    yield _tool(_ARGOCD, admin_host, "argocd", path_prefix=path_prefix)
