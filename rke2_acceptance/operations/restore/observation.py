"""Observes the nodes during a restore. It needs only SSH, and changes nothing."""

import hashlib
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import Final

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding, split_into_findings
from rke2_acceptance.cluster.queries.host.tcp import Ports, TcpResult
from rke2_acceptance.cluster.queries.host.units import Unit, Units, parse_start_time
from rke2_acceptance.cluster.queries.kube.configuration import Secret
from rke2_acceptance.cluster.queries.kube.model import parse_object
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode, parse_nodes
from rke2_acceptance.cluster.queries.log_lines import parse_log_line
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.components.backup.bootstrap import SERVER_CA_PATH
from rke2_acceptance.components.nodes.api import Api, build_local_readyz_command, parse_readyz
from rke2_acceptance.components.nodes.identity import parse_kube_system_uid
from rke2_acceptance.components.nodes.killall import Killall
from rke2_acceptance.components.nodes.path_lookup import query_paths
from rke2_acceptance.components.nodes.private_files import PrivateFiles, build_root_request
from rke2_acceptance.components.nodes.rebuilt_host import advise_on_rebuilt_host
from rke2_acceptance.components.nodes.setting_keys import get_value
from rke2_acceptance.components.nodes.setting_values import reveal_value
from rke2_acceptance.components.nodes.start_rules.node_password import PASSWORD_PATH, matches_hash
from rke2_acceptance.components.nodes.startup import Startup, parse_settings
from rke2_acceptance.components.nodes.tokens import Tokens
from rke2_acceptance.components.restore_drill.reset import (
    MAX_OUTPUT_BYTES,
    ResetRun,
    ResetState,
    evaluate_reset,
    get_reset_unit_name,
)
from rke2_acceptance.drills.units import TransientUnit
from rke2_acceptance.operations.diagnosis.examination.failed_start import FailedStarts
from rke2_acceptance.operations.restore import members, restarts, scripts
from rke2_acceptance.operations.restore.parsing import OBJECT_NAME, parse_node_state
from rke2_acceptance.operations.restore.settings import get_probe_target
from rke2_acceptance.operations.restore.state import (
    NodeSettings,
    NodeState,
    Observation,
    ResetResult,
    RestoredObjects,
)
from rke2_acceptance.operations.roll_checks.plans import Plan, parse_plans
lazy from rke2_acceptance.cluster.inventory.access import Rke2Paths
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.operations.restore.attempt import Attempt

_WRONG_TOKEN: Final = re.compile(r"different token|failed to decrypt|token mismatch")
_PROBE_SECONDS: Final = 3.0


class RestoreObserver(Observer):
    """Queries of the state of a restore."""

    @query
    def observe(self, attempt: Attempt, *, needs_agents: bool = False) -> Query[Observation]:
        """Return the state of all nodes, and whatever else the attempt's next step depends on."""
        now = datetime.now(UTC)
        present = [node for node in self.cluster.nodes if node.name not in attempt.off]
        results = yield {node.name: or_unknown(self._read_node(node, attempt)) for node in present}
        nodes = {name: state for name, state in results.items() if isinstance(state, NodeState)}
        unreachable = self._list_reasons(results)
        optional = () if needs_agents or attempt.version else self.cluster.workers
        agents = {
            node.name: unreachable.pop(node.name) for node in optional if node.name in unreachable
        }
        answering = yield from self._probe_off_servers(attempt, list(nodes.values()))
        observation = Observation(now, nodes, unreachable, answering, unreachable_agents=agents)
        observation = observation.without_unjoined_agents(attempt)
        has_started = any({"reset", "started"} <= state.markers for state in nodes.values())
        if answering and (has_started or (attempt.has_reset and attempt.server in answering)):
            observation = yield from self._read_off_servers(attempt, observation)
        first = next(iter(observation.list_marked(attempt.id, "reset")), None)
        if first is None:
            archived = observation.list_marked(attempt.id, "saved")
            saved = frozenset(state.name for state in archived if _has_copy(attempt, state))
            return replace(observation, saved=saved)
        if "started" not in first.markers:
            return replace(observation, reset=(yield from self._read_reset(first)))
        if server := observation.find_api_server(attempt.uid):
            waiting = observation.list_unmarked(attempt.id, "started")
            waiting += restarts.list_stale_agents(attempt, observation)
            objects, registration = yield (
                or_unknown(self._read_objects(server, attempt, observation)),
                {
                    state.name: self._probe_registration(attempt, state)
                    for state in waiting
                    if not state.is_server
                },
            )
            if not isinstance(objects, Unknown):
                return replace(observation, objects=objects, registration=registration)
        return observation

    @query
    def read_api[T](self, server: Node, path: str, parse: Callable[[str], T]) -> Query[T | None]:
        """Return a parsed response of the server's own API, or None for status 404.

        This depends neither on the API endpoint nor on the admin host. The body is not recorded.
        """

        def parse_response(text: str) -> T | None:
            response = parse_readyz(text)
            if response.status not in {200, 404}:
                raise ParseError(f"the API returned HTTP {response.status}")
            return parse(response.body) if response.status == 200 else None

        request = build_local_readyz_command(self.cluster, server.name, path)
        result = yield replace(request, secret=True)
        return parse_stdout(require_success(result), parse_response, quote=False)

    @query
    def reset_output(self, server: Node, path: str) -> Query[str]:
        """Return the end of the file to which a reset has logged, or "" if there is none."""
        script = f"[ ! -e {path} ] || tail -c {MAX_OUTPUT_BYTES} {path}"
        result = yield replace(build_root_request(self.cluster, server, script), is_log=True)
        return require_success(result).stdout.decode(errors="replace")

    def _read_off_servers(self, attempt: Attempt, observation: Observation) -> Query[Observation]:
        """Add the servers that are declared off but answer, because they may have rejoined."""
        results = yield {
            name: or_unknown(self._read_node(self.cluster.node(name), attempt))
            for name in observation.answering
        }
        states = {name: state for name, state in results.items() if isinstance(state, NodeState)}
        reasons = self._list_reasons(results)
        return replace(observation, off_servers=states, unreadable_off_servers=reasons)

    def _list_reasons(self, results: Mapping[str, NodeState | Unknown]) -> dict[str, str]:
        """Return why nodes could not be read. For a new machine, that includes the correction."""
        reasons = {}
        for name, result in results.items():
            if not isinstance(result, Unknown):
                continue
            reasons[name] = result.reason
            cause = split_into_findings(result.reason)[0]
            if cause.code == FindingCode.OTHER_MACHINE:
                reasons[name] = advise_on_rebuilt_host(self.cluster, name, cause)
        return reasons

    def _read_node(self, node: Node, attempt: Attempt) -> Query[NodeState]:
        """Return the state of one node."""
        paths = node.paths or (yield from query_paths(self.observer_for(Startup), node))
        request = build_observation_request(self.cluster, node, paths)
        result, settings = yield request, or_unknown(self._read_settings(node))
        if isinstance(settings, Unknown):
            settings = NodeSettings(error=settings.reason)
        state = parse_stdout(require_success(result), partial(parse_node_state, self.cluster, node))
        state = replace(state, paths=paths, settings=settings)
        if state.needs_killall(attempt) and "blocked" in state.markers:
            mounts = yield self.observer_for(Killall).endangered_mounts.subquery(node)
            state = replace(state, endangered_mounts=mounts)
        if state.unit_state == "activating" and not state.markers.isdisjoint({"started", "closed"}):
            state = yield from self._read_start(state)
        if not state.is_server:
            return state
        files = sorted({SERVER_CA_PATH, *attempt.bootstrap_digests})
        state = replace(state, bootstrap_digests=(yield from self._read_digests(state, files)))
        if not (node.runs_api_server and state.has_listeners):
            return state
        readyz = yield from or_unknown(
            self.observer_for(Api).local_response.subquery(node, "/readyz")
        )
        if isinstance(readyz, Unknown):
            return state
        if "etcd" in readyz.failing_checks:
            # Without etcd, a request for an object would only run into its timeout.
            return replace(state, readyz=readyz)
        namespace = "/api/v1/namespaces/kube-system"
        uid = yield from or_unknown(self.read_api.subquery(node, namespace, parse_kube_system_uid))
        return replace(state, readyz=readyz, uid=uid if isinstance(uid, str) else "")

    def _read_start(self, state: NodeState) -> Query[NodeState]:
        """Add how RKE2's start is going. Without that, a wait still ends at its limit."""
        unit, failure = yield (
            or_unknown(self.observer_for(Units).rke2_in_utc.subquery(state.node)),
            or_unknown(self.observer_for(FailedStarts).for_node.subquery(state.node)),
        )
        if isinstance(unit, Unit) and unit.sub in {"start", "auto-restart"} and unit.started:
            with suppress(ParseError):
                age = state.clock - int(parse_start_time(unit.started).timestamp())
                state = replace(state, run_age=max(0, age))
        return state if isinstance(failure, Unknown) else replace(state, failed_start=failure)

    def _read_settings(self, node: Node) -> Query[NodeSettings]:
        """Return the settings that decide which cluster the node would join, and how."""
        tokens = self.observer_for(Tokens)
        (unit, files), token, stored_token = yield (
            self.observer_for(Startup).sources.subquery(node),
            tokens.configured.subquery(node, "token"),
            tokens.stored.subquery(node, "token") if node in self.cluster.control_planes else None,
        )
        own_files = [file for file in files if not file.path.endswith(scripts.SERVER_DROP_IN)]
        effective = parse_settings(node, unit, files)
        return NodeSettings(
            config_file=unit.config_path,
            snapshot_directory=reveal_value(get_value(effective.values, "etcd-snapshot-dir")),
            server_url=get_value(effective.values, "server"),
            server_origin=effective.locate("server"),
            has_server_drop_in=len(own_files) < len(files),
            joins_by_itself=bool(get_value(parse_settings(node, unit, own_files).values, "server")),
            token=token,
            stored_token=stored_token,
        )

    def _read_digests(self, server: NodeState, files: Sequence[str]) -> Query[dict[str, str]]:
        """Return the SHA-256 of those of these files below `server` that exist."""
        script = f"cd {server.paths.data_dir}/server && sha256sum {' '.join(files)}"
        result = yield replace(build_root_request(self.cluster, server.node, script), secret=True)
        rows = re.findall(r"(?m)^([0-9a-f]{64})  (\S+)$", require_executed(result).text)
        return {path: digest for digest, path in rows if path in files}

    def _probe_off_servers(
        self, attempt: Attempt, sources: list[NodeState]
    ) -> Query[dict[str, str]]:
        """Return a node that reaches each server that is declared off, if there is one."""
        targets = {
            f"{scripts.get_node_address(node)}/{port}": node.name
            for node in self.cluster.control_planes
            if node.name in attempt.off
            for port in (22, 2380, self.cluster.network.supervisor_port)
        }
        if not targets:
            return {}
        probe = self.observer_for(Ports).probe
        # Running agents remember the old servers, and may reach one that no server can.
        queries = {}
        for state in sources:
            subquery = probe.subquery(state.name, list(targets), _PROBE_SECONDS)
            queries[state.name] = subquery if state.is_server else or_unknown(subquery)
        results = yield queries
        # A refusal is an answer too: the machine is on, and RKE2 may be about to start.
        return {
            targets[target]: source
            for source, outcomes in results.items()
            if not isinstance(outcomes, Unknown)
            for target, outcome in outcomes.items()
            if outcome in {TcpResult.OPEN, TcpResult.REFUSED}
        }

    def _probe_registration(self, attempt: Attempt, agent: NodeState) -> Query[frozenset[str]]:
        """Return which of the agent's own `server` and the restored server's URL answer it."""
        urls = {agent.settings.server_url, scripts.get_join_url(self.cluster, attempt, agent.node)}
        targets = sorted(set(filter(None, map(get_probe_target, urls))))
        probe = self.observer_for(Ports).probe
        results = yield from or_unknown(probe.subquery(agent.name, targets, _PROBE_SECONDS))
        if isinstance(results, Unknown):
            return frozenset()
        return frozenset(
            url for url in urls if results.get(get_probe_target(url)) is TcpResult.OPEN
        )

    def _read_reset(self, server: NodeState) -> Query[ResetResult | None]:
        """Return how the reset on this server has ended, or None while it runs."""
        if server.running_reset or server.is_busy:
            return None
        path = f"{scripts.STATE_DIR}/{server.record.id}/reset.log"
        output = yield from self.reset_output.subquery(server.node, path)
        return evaluate_reset_output(server, output)

    def _read_objects(
        self, server: NodeState, attempt: Attempt, observation: Observation
    ) -> Query[RestoredObjects]:
        """Return what needs attention in the restored API of this server."""
        # The restored server, or one that has joined by itself, runs even with a rejected password.
        joining = [state.node for state in observation.list_unmarked(attempt.id, "started")]
        joining += [
            state.node
            for state in observation.list_marked(attempt.id, "started")
            if state.is_server and (state.name == attempt.server or "stopped" not in state.markers)
        ]
        read = partial(self.read_api.subquery, server.node)
        registered, plans, rejections = yield (
            read(RegisteredNode.path, parse_nodes),
            read(Plan.path, parse_plans) if attempt.version else None,
            {
                node.name: or_unknown(self._is_password_rejected(server.node, node))
                for node in joining
            },
        )
        nodes = registered.nodes if registered else ()
        names = {*attempt.plans, *list_upgrading_plans(plans or (), attempt.version)}
        unheld = [
            name
            for name in sorted(names)
            if any(node.get_label(f"plan.upgrade.cattle.io/{name}") != "disabled" for node in nodes)
        ]
        expected = {node.name for node in self.cluster.nodes} - attempt.destroyed.keys()
        # Deleting a server's Node would remove its etcd member.
        expected |= members.list_member_nodes(attempt, observation)
        gone = {*attempt.removed_nodes, *attempt.destroyed}
        absent = [
            node.name
            for node in nodes
            if node.name not in expected and (node.name in gone or not node.is_ready)
        ]
        return RestoredObjects(
            unheld_plans=tuple(unheld),
            rejected_nodes=tuple(name for name in rejections if rejections[name] is True),
            absent_nodes=tuple(filter(OBJECT_NAME.fullmatch, absent)),
        )

    def _is_password_rejected(self, server: Node, node: Node) -> Query[bool]:
        """Return whether the restored Secret has the hash of another password than the node's."""
        files = yield self.observer_for(PrivateFiles).read.subquery(node, [PASSWORD_PATH])

        def verify(text: str) -> bool:
            return matches_hash(files[PASSWORD_PATH], parse_object(text, Secret).read_text("hash"))

        path = Secret.path_of(f"{node.name}.node-password.rke2", "kube-system")
        # A hash that cannot be read must not keep the node from starting.
        matches = yield from or_unknown(self.read_api.subquery(server, path, verify))
        return matches is False


def build_observation_request(cluster: Cluster, node: Node, paths: Rke2Paths) -> HostCommand:
    """Return the request that runs `observe.sh`. Its argument only names it in the evidence."""
    script = scripts.build_observation_script(node, paths).encode()
    return HostCommand(node.name, "sudo -n sh -s observe.sh", cluster.limits.command, stdin=script)


def list_upgrading_plans(plans: Iterable[Plan], version: str) -> list[str]:
    """Return the names of the Plans that would install another version of RKE2 than this one."""
    return [
        plan.name
        for plan in plans
        if plan.upgrades_rke2
        and plan.spec.version.replace("-rke2r", "+rke2r") != version
        and OBJECT_NAME.fullmatch(plan.name)
    ]


def evaluate_reset_output(server: NodeState, output: str) -> ResetResult:
    """Return the result of a reset that no longer runs. The reset flag plays no part in it."""
    # A server with the wrong token has the snapshot in place, but can never start on it.
    is_restored = (
        '"restored snapshot"' in output and server.has_database and not _WRONG_TOKEN.search(output)
    )
    if server.reset_status is None:
        observed = "the reset ended without an exit status: it was stopped, or the node rebooted"
        return ResetResult(Finding(observed, where=server.name), is_restored)
    states = (
        ("failed", "failed", "exit-code")
        if server.reset_status
        else ("active", "exited", "success")
    )
    unit = TransientUnit(
        get_reset_unit_name(server.record.id), "loaded", *states, server.reset_status
    )
    lines = tuple(parse_log_line(line) for line in output.splitlines() if line.strip())
    moved_to = f"{server.paths.data_dir}/server/db/etcd-before-{server.record.id}"
    verdict = evaluate_reset(ResetRun(server.name, unit, lines), moved_to=moved_to)
    return ResetResult("" if verdict.state is ResetState.SUCCEEDED else verdict.reason, is_restored)


def _has_copy(attempt: Attempt, server: NodeState) -> bool:
    """Return whether the workstation has the archive that the server has made of its state."""
    try:
        with attempt.get_saved_path(server.name).open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest() == server.saved_digest
    except OSError:
        return False
