"""Runs the rules of `preflight` on the machines, and records the findings and the verdict."""

import re
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Any, Final, cast

from rke2_acceptance.cluster.inventory.access import Reason, ReasonCode
from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.cluster.queries.context import collect_findings, node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.query import or_unknown, run_queries
from rke2_acceptance.cluster.queries.results import ParseError, Unknown
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.cilium.lan import HUBBLE_PORT
from rke2_acceptance.components.cilium.release import build_cilium_config_request
from rke2_acceptance.components.etcd.etcd import Etcd
from rke2_acceptance.components.etcd.members import EtcdMembers
from rke2_acceptance.components.nodes.rebuilt_host import advise_on_rebuilt_host
from rke2_acceptance.components.nodes.restore_guard import (
    DRILL_GUARD_FILE,
    RestoreGuards,
    describe_drill_mark,
)
from rke2_acceptance.components.nodes.setting_keys import FORMS, get_items, get_value
from rke2_acceptance.components.nodes.start_rules.each_node import list_findings
from rke2_acceptance.components.nodes.start_rules.host_rules import check_host
from rke2_acceptance.components.nodes.start_rules.node_password import check_password_not_empty
from rke2_acceptance.components.nodes.start_rules.prerequisites import check_settings_needs
from rke2_acceptance.components.nodes.start_rules.values import check_values
from rke2_acceptance.components.nodes.start_rules.versions import check_version_accepts_node
from rke2_acceptance.components.nodes.startup import check_ignored_keys
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.operations.diagnosis.occasion import Occasion
from rke2_acceptance.operations.diagnosis.repair_filter import filter_findings
from rke2_acceptance.operations.preflight import comparisons, join, registry
from rke2_acceptance.operations.preflight.curl import build_request
from rke2_acceptance.operations.preflight.machines import (
    Machine,
    list_planned_requests,
    read_machine,
)
from rke2_acceptance.operations.preflight.path_hosts import (
    build_path_host,
    doubt_other_interface,
    link_to_blocked_paths,
    list_untested_addresses,
)
from rke2_acceptance.operations.preflight.path_plan import TCP, Port
from rke2_acceptance.operations.preflight.paths import check_paths, plan_paths, serialize_paths
from rke2_acceptance.operations.preflight.pod_network import (
    DEFAULT_PORTS,
    PodNetwork,
    build_chart_config_request,
    describe_pod_network,
    read_pod_network,
    read_separate_network,
)
from rke2_acceptance.procedures.rolls.releases import load_releases
from rke2_acceptance.records.applylog.health.results import LEFT_OUT, RESULTS, serialize_finding
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient
lazy from rke2_acceptance.drills.sandbox.dry_run import DryRunSandbox
lazy from rke2_acceptance.operations.preflight.machines import PreflightRequest

_CHECK: Final = "preflight"
_ONE_ADDRESS: Final = "only the first address of a dual-stack node is tested"
_ADD_SSH: Final = "every named server joins another one; name a running server with --ssh SERVER"
_PEER_AGENTS: Final = 2
_MAX_LOGGED_FINDINGS: Final = 500


def require_ready_to_start(ctx: Context, request: PreflightRequest) -> None:
    """Check the machines, and raise unless RKE2 can start on them."""
    findings = check_machines(ctx, request)[:_MAX_LOGGED_FINDINGS]
    ctx.facts[RESULTS] = list(map(serialize_finding, findings))
    ctx.require(findings)


def check_machines(ctx: Context, request: PreflightRequest) -> list[Finding]:
    """Return the findings, most urgent first, and record what was not checked."""
    cluster = request.cluster or ctx.cluster
    ctx = replace(ctx, cluster=cluster)
    ctx.facts["hosts"] = list(request.names)
    agents = [node for node in cluster.workers if node.name not in request.names]
    unneeded = {node.name for node in agents[_PEER_AGENTS:]}
    nodes = [node for node in cluster.nodes if node.name not in unneeded]
    queries = {node.name: or_unknown(read_machine(ctx, request, node)) for node in nodes}
    preflight = Preflight(ctx, request, run_queries(ctx.client, queries))
    # A preflight precedes a start, which may well be the cluster's first.
    occasion = Occasion(is_bring_up=True, is_founding=True)
    findings = filter_findings(preflight.run(), ctx, occasion=occasion)
    return sorted(findings, key=lambda finding: finding.rank)


class Preflight:
    """The rules of one run, applied to the machines that have answered."""

    def __init__(
        self, ctx: Context, request: PreflightRequest, results: Mapping[str, Machine | Unknown]
    ) -> None:
        self._ctx = ctx
        self._request = request
        self._results = results
        self._unchecked: dict[tuple[str, str], list[str]] = {}
        self._reaches_server: set[str] = set()
        answered = {name: found for name, found in results.items() if isinstance(found, Machine)}
        servers = [answered.get(node.name) for node in ctx.cluster.control_planes]
        self._machines = list(answered.values())
        self._name_owners = comparisons.group_machines(self._machines, comparisons.get_node_name)
        self._address_owners = comparisons.group_machines(self._machines, lambda host: host.address)
        self._first = comparisons.choose_first_server(servers)
        self._servers = sorted(filter(None, servers), key=lambda server: server is not self._first)
        self._joins_unnamed_cluster = bool(self._first and self._first.is_joining(self._first))
        self._knows_all_servers = not self._joins_unnamed_cluster and all(
            server and server.has_settings for server in servers
        )

    def run(self) -> list[Finding]:
        """Return all findings."""
        checked = [machine for machine in self._machines if machine.is_checked]
        findings = list(self._describe_silent_hosts())
        self._use_running_api_server()
        queries = {
            machine.name: or_unknown(collect_findings(self._check_machine(machine)))
            for machine in checked
        }
        for name, result in run_queries(self._ctx.client, queries).items():
            found = list_findings(result)
            if name in self._reaches_server:
                # An unusual port is harmless once the cluster has answered at it.
                found = [finding for finding in found if finding.code != "server-port"]
            findings += (_locate(finding, name) for finding in found)
        if len(checked) == len(self._ctx.cluster.nodes):
            tainted = comparisons.check_not_all_tainted(checked)
            findings += (finding.copy_with(code=f"{_CHECK}.{finding.code}") for finding in tainted)
        findings += self._check_pod_range(checked)
        findings += self._check_interfaces(checked)
        if self._joins_unnamed_cluster:
            untested = Reason(_ADD_SSH, ReasonCode.UNTESTED_PATHS)
            self._leave_out("the paths to the cluster's other nodes", untested)
        findings = self._add_path_findings(findings)
        for (portion, reason), names in self._unchecked.items():
            self._leave_out(f"{portion} for {format_first_names(names, 6)}", reason)
        return findings

    def _leave_out(self, portion: str, reason: str) -> None:
        """Record that something was not checked."""
        self._ctx.facts.setdefault(LEFT_OUT, {})[portion] = reason

    def _skip(self, portion: str, name: str, reason: str) -> None:
        """Record that a portion was not checked for one host. Hosts share a line if they can."""
        self._unchecked.setdefault((portion, reason), []).append(name)

    def _skip_paths(self, name: str, reason: str, portion: str = "the paths") -> None:
        """Record that paths of one host were not tested, which the run's last line names."""
        self._skip(portion, name, Reason(reason, ReasonCode.UNTESTED_PATHS))

    def _skip_unknown(self, name: str, findings: Iterable[Finding]) -> Iterator[Finding]:
        """Yield the findings, except those of rules that lack a fact, which are not checked."""
        for finding in findings:
            if finding.level is Level.UNKNOWN:
                self._skip(f"the rule `{finding.code}`", name, finding.observed)
            else:
                yield finding

    def _describe_silent_hosts(self) -> Iterator[Finding]:
        """Yield why a host could not be read, unless it is a peer that the rules can do without."""
        needed = set(self._request.names)
        if self._first is None:
            needed |= {node.name for node in self._ctx.cluster.control_planes}
        for name, result in self._results.items():
            if isinstance(result, Unknown) and name in needed:
                for finding in list_findings(result):
                    yield _locate(advise_on_rebuilt_host(self._ctx.cluster, name, finding), name)
            elif isinstance(result, Unknown):
                self._skip_paths(name, "this peer could not be read")

    def _use_running_api_server(self) -> None:
        """Point the client at a running API server, if the hosts are known only by SSH aliases."""
        cluster = self._ctx.cluster
        server = self._find_api_server()
        if server and server.address and not (cluster.sha256 or cluster.discovered):
            node = replace(server.node, address=server.address)
            others = (other for other in cluster.nodes if other.name != node.name)
            cluster = replace(cluster, nodes=(node, *others), entry_node=node.name)
            cast("RemoteClient", self._ctx.client).extend(cluster)

    def _find_api_server(self) -> Machine | None:
        """Return a server whose API should answer, if there is one."""
        running = (server for server in self._servers if server.host.is_running)
        return next((server for server in running if server.node.runs_api_server), None)

    def _check_machine(self, machine: Machine) -> Generator[Any, Any]:
        """Yield the requests and the findings for one machine."""
        first = self._first
        host = replace(
            machine.host,
            cluster_settings=first.host.settings if first else None,
            ca_hash=first.ca_hash if first else "",
        )
        yield from machine.errors
        if seals := (yield from self._check_seals(machine)):
            # The other rules could advise a start, or the removal of RKE2's data.
            yield from seals
            return
        # A first start may have failed although the unit runs, so no rule is relaxed for that.
        findings = check_host(host, has_run=False)
        if removal := (yield from self._check_membership(machine)):
            findings = [finding for finding in findings if finding.code != "earlier-data"]
        yield from self._skip_unknown(machine.name, [*findings, *removal])
        yield from comparisons.check_address_families(host)
        for finding in check_password_not_empty(machine.password):
            yield Finding(finding, code="invalid-file")
        yield from comparisons.check_node_name(machine, self._name_owners[machine.name])
        yield from comparisons.check_address_is_unique(machine, self._address_owners[machine.name])
        if first:
            yield from comparisons.check_version(machine, first)
        if first and host.version and not first.host.version:
            self._skip("the version skew", machine.name, "the first server's release is not known")
        self._skip_what_options_hide(machine)
        if machine.has_settings:
            yield from self._check_settings(machine, is_removed=bool(removal))
        elif not machine.errors:
            reason = "RKE2 is not set up yet; name its config.yaml with --node-config=HOST=FILE"
            self._skip("the settings and the join", machine.name, reason)
        yield from check_version_accepts_node(
            self._ctx, machine.node, machine.startup, host.version, has_api=False
        )
        if machine.has_joined:
            return
        yield from self._check_etcd_accepts(machine)
        if machine.has_settings:
            yield from check_settings_needs(
                self._ctx, machine.node, machine.startup, is_first_start=True
            )
            yield from self._check_connections(machine)
        if self._find_api_server():
            yield from join.check_name_is_free(self._ctx.cluster, machine)
        elif self._joins_unnamed_cluster:
            self._skip("the node name", machine.name, _ADD_SSH)

    def _check_seals(self, machine: Machine) -> Query[list[Finding]]:
        """Return a finding for each seal with which the restore drill keeps RKE2 from starting."""
        drop_ins = machine.startup.unit.service.drop_ins
        if not any(path.endswith(DRILL_GUARD_FILE) for path in drop_ins):
            return []
        marks = yield self._ctx.query(RestoreGuards).drill_marks.subquery(machine.node)
        seals = (mark for mark in marks if mark.blocks_start)
        return [Finding(describe_drill_mark(seal), code="sealed") for seal in seals]

    def _skip_what_options_hide(self, machine: Machine) -> None:
        """Record the release and the files on the host that the rules were not applied to."""
        version = machine.host.version
        installed = machine.installed_version
        if not version:
            self._skip("the release", machine.name, "name it with --to=VERSION")
        elif installed and installed != version:
            reason = f"--to names {version}, so install that before RKE2 starts"
            self._skip(f"the installed release {installed}", machine.name, reason)
        for path in machine.unchecked_drop_ins:
            reason = "RKE2 will read it too; remove it, or name a copy in another --node-config"
            self._skip(f"the drop-in {path}", machine.name, reason)
        if keys := sorted(
            key for key in machine.host.values if key.endswith("-arg") and key in FORMS
        ):
            reason = "only a few are known, and a component exits at a flag that it does not have"
            self._skip(f"the flags in {', '.join(keys)}", machine.name, reason)

    def _find_etcd_server(self) -> Machine | None:
        """Return a server whose etcd should answer, if there is one."""
        running = (server for server in self._servers if server.host.is_running)
        return next((server for server in running if server.host.runs_etcd), None)

    def _check_etcd_accepts(self, machine: Machine) -> Generator[Any, Any]:
        """Yield the requests and a finding if the running etcd would refuse a new member."""
        peer = self._find_etcd_server()
        is_member = machine.resumes(self._first) and not machine.has_tombstone
        if peer is None or is_member or not machine.host.runs_etcd:
            return
        listing, members = yield (
            or_unknown(self._ctx.query(Etcd).member_list.subquery(peer.node)),
            or_unknown(self._ctx.query(EtcdMembers).seen_by.subquery(peer.node)),
        )
        # Without any status, the query has failed, which says nothing about the members.
        if isinstance(members, Unknown) or not any(member.responds for member in members):
            reason = "the members of the running etcd could not be read"
            self._skip("the rule `etcd-refuses-member`", machine.name, reason)
            return
        responding = [member.responds for member in members]
        yield from join.check_member_can_be_added(
            machine, zip(listing.members, responding, strict=True)
        )

    def _check_membership(self, machine: Machine) -> Query[list[Finding]]:
        """Return a finding if a stopped server has the database of a member that was removed."""
        members = None
        if machine.resumes(self._first):
            if peer := self._find_etcd_server():
                result = yield or_unknown(self._ctx.query(Etcd).member_list.subquery(peer.node))
                members = None if isinstance(result, Unknown) else result
        elif not machine.has_tombstone:
            return []
        try:
            findings = join.check_still_member(machine, members)
            return list(self._skip_unknown(machine.name, findings))
        except ParseError as error:
            self._skip("the rule `etcd-member-removed`", machine.name, str(error))
            return []

    def _check_settings(self, machine: Machine, *, is_removed: bool) -> Iterator[Finding]:
        """Yield a finding for each setting that is invalid, or does not fit the first server."""
        first = self._first
        # A value that some releases accept is left to the rule that knows the release.
        removed = load_releases().removed_settings
        once_valid = {entry.key: (entry.only_value,) for entry in removed if entry.only_value}
        yield from check_values(machine.startup, once_valid)
        yield from check_ignored_keys(machine.node, machine.startup)
        if machine.host.is_server:
            yield from comparisons.check_range_families(machine)
            yield from comparisons.check_server_role(machine, len(self._ctx.cluster.nodes))
        if machine is first and self._knows_all_servers:
            has_agents = bool(self._ctx.cluster.workers)
            yield from comparisons.check_control_plane_is_whole(
                self._servers, has_agents=has_agents
            )
        if machine is first and not machine.has_joined:
            yield from comparisons.check_datastore(machine, len(self._ctx.cluster.control_planes))
        if get_value(machine.settings, "datastore-endpoint") and not machine.has_joined:
            self._skip("the external datastore", machine.name, "it is not contacted")
        yield from join.check_no_proxy(self._ctx.cluster, machine, self._machines)
        if machine.is_joining(first):
            yield from join.check_url(self._ctx.cluster, machine, first)
        elif machine.resumes(first) and not is_removed:
            observed = "it has no `server`, so it would found a new cluster if etcd has removed it"
            yield Finding(observed, code="server-url", level=Level.WARN)
        yield from comparisons.check_token_format(machine)
        if first is None or not first.has_settings:
            reason = "the first server's settings are not known"
            self._skip("the token and the shared settings", machine.name, reason)
        elif self._joins_unnamed_cluster:
            self._skip("the token and the shared settings", machine.name, _ADD_SSH)
        if first:
            yield from comparisons.check_tokens(machine, first)
        if first and first.has_settings and machine.host.is_server:
            configured = [server for server in self._servers if server.has_settings]
            yield from comparisons.check_same_settings(machine, configured)

    def _check_connections(self, machine: Machine) -> Generator[Any, Any]:
        """Yield the requests and the findings about what RKE2 contacts at its first start."""
        cluster = self._ctx.cluster
        if not machine.identity.get("curl"):
            self._skip("the `server` and the registry", machine.name, "curl is not installed")
            return
        if join.has_other_supervisor(cluster, machine, self._first):
            response = yield join.fetch_authority(cluster, machine)
            findings = list(join.check_authority(machine, self._first, response))
            has_failed = any(finding.level is Level.FAIL for finding in findings)
            if not findings:
                self._reaches_server.add(machine.name)
                findings += yield join.check_certificate(cluster, machine, response.body)
            elif self._knows_all_servers and not has_failed:
                # There is no certificate yet, so the settings must show which names it will have.
                findings += join.check_server_is_known(machine, self._servers)
            yield from self._skip_unknown(machine.name, findings)
        # An agent learns the registry from the servers.
        source = machine if machine.host.is_server else self._first
        if source and source.has_settings:
            yield from registry.check_registry(cluster, machine, source.settings)
        else:
            self._skip("the registry", machine.name, "the first server's settings are not known")

    def _find_deciding_server(self) -> Machine | None:
        """Return the server whose settings choose the network plugin and the pod range."""
        servers = (server for server in self._servers if server.node.runs_api_server)
        return next((server for server in servers if server.has_settings), None)

    def _check_pod_range(self, checked: Sequence[Machine]) -> Iterator[Finding]:
        """Yield a finding if a node that has yet to join may get no part of the pod range."""
        server = self._find_deciding_server()
        if server and not all(machine.has_joined for machine in checked):
            node_count = len(self._ctx.cluster.with_skipped_nodes.nodes)
            is_needed = node_count > 1 and self._pod_network.needs_node_ranges
            for finding in comparisons.check_pod_range(server, node_count, is_needed=is_needed):
                yield _locate(finding, server.name)

    def _check_interfaces(self, checked: Sequence[Machine]) -> Iterator[Finding]:
        """Yield a finding for each machine that lacks the interface that the plugin is given."""
        for machine in checked:
            interface = self._pod_network.required_interface
            try:
                for finding in comparisons.check_interface(machine, interface):
                    yield _locate(finding, machine.name)
            except ParseError as error:
                self._skip("Canal's interface", machine.name, str(error))

    def _add_path_findings(self, findings: list[Finding]) -> list[Finding]:
        """Test the paths, and return their findings with the others, which they may explain."""
        if len(self._results) == 1:
            return findings
        machines = []
        for machine in self._machines:
            if machine.address is None:
                self._skip_paths(machine.name, "the address is not known")
            elif self._address_owners[machine.name][1:]:
                self._skip_paths(machine.name, "another host has the same address")
            elif machine.identity.get("bash"):
                machines.append(machine)
            elif machine.is_checked:
                finding = Finding(
                    "bash is not installed, so its paths cannot be tested",
                    hint=Fix("Install bash.", Effect.HARMLESS),
                    level=Level.UNKNOWN,
                )
                findings = [*findings, _locate(finding, machine.name)]
            else:
                self._skip_paths(machine.name, "bash is not installed")
        if not machines[1:]:
            return findings
        hosts = [build_path_host(machine) for machine in machines]
        server = self._find_deciding_server()
        is_dual_stack = server is not None and len(get_items(server.settings, "cluster-cidr")) > 1
        for machine, host in zip(machines, hosts, strict=True):
            if is_dual_stack or get_items(machine.settings, "node-ip")[1:]:
                self._skip_paths(machine.name, _ONE_ADDRESS, "the paths of the second address")
            for portion, reason in list_untested_addresses(machine, host):
                self._skip_paths(machine.name, reason, portion)
        report = check_paths(self._ctx, hosts, doubt_other_interface(self._pod_network, machines))
        self._ctx.facts.update(
            paths=report.tested_count,
            open_paths=report.open_count,
            untested_paths=report.total - report.tested_count,
            addresses={host.node.name: str(host.address) for host in hosts},
            path_results=serialize_paths(report, hosts),
        )
        for portion, reason in report.not_tested:
            self._leave_out(portion, Reason(reason, ReasonCode.UNTESTED_PATHS))
        return [*link_to_blocked_paths(findings, report, machines, hosts), *report.findings]

    def _choose_cni(self, server: Machine | None) -> tuple[Cni, bool]:
        """Return the network plugin, and whether RKE2's own chart will install it."""
        cluster = self._ctx.cluster
        if server and server.host.configured_cni in set(Cni):
            return Cni(server.host.configured_cni), server.host.cni != "none"
        if server or cluster.has(Part.RUNBOOK_SITE):
            return cluster.network.cni, False
        return cluster.network.cni if cluster.sha256 or cluster.discovered else Cni.CANAL, True

    @cached_property
    def _pod_network(self) -> PodNetwork:
        """Return the ports of the pod network, which are a guess unless the plugin is known."""
        ctx = self._ctx
        server = self._find_deciding_server()
        cni, is_bundled = self._choose_cni(server)
        has_api = self._find_api_server() is not None
        is_runbook = cni is Cni.CILIUM and ctx.cluster.has(Part.RUNBOOK_SITE)
        if is_bundled:
            address = (server or self._machines[0]).address
            version = address.version if address else 4
            query = read_pod_network(ctx, cni, self._servers, has_api=has_api, ip_version=version)
            network = run_queries(ctx.client, {"network": query})["network"]
            if not (server or ctx.cluster.network.is_cni_named):
                network = network.as_guess(network.doubt or DEFAULT_PORTS.format(cni.title()))
        elif is_runbook:
            # The runbook installs Cilium with VXLAN.
            network = describe_pod_network(cni)
        else:
            query = read_separate_network(ctx, cni, has_api=has_api)
            network = run_queries(ctx.client, {"network": query})["network"]
        if is_runbook:
            hubble = Port(TCP, HUBBLE_PORT, "Hubble's flows", is_required=False)
            network = replace(network, ports=(*network.ports, hubble))
        return network


def _locate(finding: Finding, name: str) -> Finding:
    """Return a finding about one host with its code, and with the cause that makes its card."""
    if finding.level is Level.UNKNOWN:
        code = "unknown"
        cause = finding.cause or node_cause(name)
    else:
        # Only a syntax error has no code, because it is raised by the file's parser.
        code = finding.code or "invalid-file"
        # Hosts share a card if they have the same problem, perhaps with other numbers.
        cause = f"{code}: {finding.level} {re.sub('[0-9]', '', finding.observed)}"
    # The headline of a card has only `observed`.
    observed = ", ".join(filter(None, (finding.observed, finding.expected)))
    if finding.level is not Level.UNKNOWN or name not in observed:
        observed = f"{name}: {observed}"
    code = f"{_CHECK}.{code}"
    return finding.copy_with(observed=observed, expected="", where=name, code=code, cause=cause)


def plan_preflight(sandbox: DryRunSandbox) -> None:
    """Record the requests of a run for all nodes in the sandbox's planner."""
    cluster = sandbox.cluster
    planner = sandbox.planner
    nodes = cluster.nodes
    planner.add_note("if you name some nodes, only they, the servers and two agents are contacted")
    planner.send([request for node in nodes for request in list_planned_requests(cluster, node)])
    with planner.only_if("the host has settings, and RKE2 does not run there"):
        planner.add_note("the files, users and kernel parameters that the settings need are read")
        planner.send([registry.build_archive_request(cluster, node) for node in nodes])
        url = f"https://{make_placeholder('server')}/cacerts"
        planner.send([build_request(cluster, node.name, url, ["-k"]) for node in nodes])
        planner.add_note("if that gives a CA, the request is repeated to verify the certificate")
    with planner.only_if("such a host has no image archive"):
        url = f"https://{make_placeholder('registry')}/v2/"
        planner.send([build_request(cluster, node.name, url, ["-i"]) for node in nodes])
        url = make_placeholder("token-service")
        planner.send([build_request(cluster, node.name, url, ["-I"]) for node in nodes])
    with planner.only_if("a server runs, and RKE2 does not run on the host"):
        planner.send(join.list_name_requests(cluster, make_placeholder("node-name")))
    with planner.only_if("a server with etcd does not run yet, and another one does"):
        planner.add_note("`etcdctl member list` and `endpoint status` run on the other server")
    planner.add_note("if a server has the guard of the restore drill, its seals are listed")
    planner.add_note("the servers' manifests that have a HelmChartConfig are read")
    with planner.only_if("a server runs, and its network plugin is one that RKE2 bundles"):
        planner.send([build_chart_config_request(cluster, make_placeholder("chart"))])
    with planner.only_if("a server runs, and Cilium was installed separately"):
        planner.send([build_cilium_config_request(cluster)])
    plan_paths(planner, cluster)
