"""Observes the nodes during a restore. It needs only SSH, and changes nothing."""

from __future__ import annotations

import hashlib
import re
from collections import defaultdict
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Final, TypeVar

from msgspec import field

from rke2_acceptance.components.backup.bootstrap import SERVER_CA_PATH
from rke2_acceptance.components.etcd.etcd import Member, find_member_nodes
from rke2_acceptance.components.nodes.api import Api, build_local_readyz_command, parse_readyz
from rke2_acceptance.components.nodes.identity import parse_kube_system_uid
from rke2_acceptance.components.nodes.path_lookup import query_paths
from rke2_acceptance.components.nodes.private_files import PrivateFiles, build_root_request
from rke2_acceptance.components.nodes.setting_keys import get_value
from rke2_acceptance.components.nodes.setting_values import reveal_value
from rke2_acceptance.components.nodes.startup import RESTORE_GUARD_FILE, Startup, parse_settings
from rke2_acceptance.components.nodes.tokens import Tokens
from rke2_acceptance.components.restore.reset import (
    MAX_OUTPUT_BYTES,
    ResetRun,
    ResetState,
    evaluate_reset,
    get_reset_unit_name,
)
from rke2_acceptance.drills.units import TransientUnit
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.host.tcp import Ports, TcpResult
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.kube.configuration import Secret
from rke2_acceptance.queries.kube.model import parse_object
from rke2_acceptance.queries.kube.nodes import RegisteredNode, parse_nodes
from rke2_acceptance.queries.log_lines import parse_log_line
from rke2_acceptance.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.restore import scripts
from rke2_acceptance.restore.state import (
    AttemptRecord,
    EtcdMember,
    NodeSettings,
    NodeState,
    Observation,
    ResetResult,
    RestoredObjects,
)
from rke2_acceptance.rolls.checks.plans import Plan, parse_plans
from rke2_acceptance.rolls.checks.startup.node_password import PASSWORD_PATH, matches_hash

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rke2_acceptance.inventory.access import Rke2Paths
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.restore.attempt import Attempt

T = TypeVar("T")

OBJECT_NAME: Final = re.compile(r"[a-z0-9][a-z0-9.-]{0,252}")
"""Only such a name from a host or a snapshot may become part of a printed command."""
_RECORD: Final = re.compile(r"[\w.-]+,[0-9a-f]{64},[\w.+-]*(,[\w-]+)*", re.ASCII)
_WRONG_TOKEN: Final = re.compile(r"different token|failed to decrypt|token mismatch")
_PROBE_SECONDS: Final = 3.0
_MAX_PROBING_NODES: Final = 5
_MAX_VALUE_LENGTH: Final = 400


class _ListedMember(JsonModel, frozen=True):
    id: int
    peer_urls: tuple[str, ...] = field(name="peerURLs")
    name: str = ""
    is_learner: bool = False


class RestoreObserver(Observer):
    """Queries of the state of a restore."""

    @query
    def observe(self, attempt: Attempt) -> Query[Observation]:
        """Return the state of all nodes, and whatever else the attempt's next step depends on."""
        present = [node for node in self.cluster.nodes if node.name not in attempt.off]
        results = yield {node.name: or_unknown(self._read_node(node, attempt)) for node in present}
        nodes = {name: state for name, state in results.items() if isinstance(state, NodeState)}
        unreachable = {name: results[name].reason for name in results if name not in nodes}
        answering = yield from self._probe_off_servers(attempt, list(nodes))
        observation = Observation(datetime.now(UTC), nodes, unreachable, answering)
        first = next(iter(observation.list_marked(attempt.id, "reset")), None)
        if first is None:
            archived = observation.list_marked(attempt.id, "saved")
            saved = frozenset(state.name for state in archived if _has_copy(attempt, state))
            return replace(observation, saved=saved)
        if "started" not in first.markers:
            return replace(observation, reset=(yield from self._read_reset(first)))
        if server := observation.find_api_server(attempt.uid):
            objects = yield from or_unknown(self._read_objects(server, attempt, observation))
            if not isinstance(objects, Unknown):
                return replace(observation, objects=objects)
        return observation

    @query
    def read_api(self, server: Node, path: str, parse: Callable[[str], T]) -> Query[T | None]:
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

    def _read_node(self, node: Node, attempt: Attempt) -> Query[NodeState]:
        """Return the state of one node."""
        paths = node.paths or (yield from query_paths(self.observer_for(Startup), node))
        request = build_observation_request(self.cluster, node, paths)
        result, settings = yield request, or_unknown(self._read_settings(node))
        if isinstance(settings, Unknown):
            settings = NodeSettings(error=settings.reason)
        state = parse_stdout(require_success(result), partial(parse_node_state, self.cluster, node))
        state = replace(state, paths=paths, settings=settings)
        if not state.is_server:
            return state
        files = sorted({SERVER_CA_PATH, *attempt.bootstrap_digests})
        state = replace(state, bootstrap_digests=(yield from self._read_digests(state, files)))
        if not (node.runs_api_server and state.has_listeners):
            return state
        namespace = "/api/v1/namespaces/kube-system"
        readyz, uid = yield (
            or_unknown(self.observer_for(Api).local_response.subquery(node, "/readyz")),
            or_unknown(self.read_api.subquery(node, namespace, parse_kube_system_uid)),
        )
        return replace(
            state,
            readyz=None if isinstance(readyz, Unknown) else readyz,
            uid=uid if isinstance(uid, str) else "",
        )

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

    def _probe_off_servers(self, attempt: Attempt, sources: list[str]) -> Query[dict[str, str]]:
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
        results = yield {
            source: probe.subquery(source, list(targets), _PROBE_SECONDS)
            for source in sources[:_MAX_PROBING_NODES]
        }
        # A refusal is an answer too: the machine is on, and RKE2 may be about to start.
        return {
            targets[target]: source
            for source, outcomes in results.items()
            for target, outcome in outcomes.items()
            if outcome in {TcpResult.OPEN, TcpResult.REFUSED}
        }

    def _read_reset(self, server: NodeState) -> Query[ResetResult | None]:
        """Return how the reset on this server has ended, or None while it runs."""
        if server.running_reset or server.is_busy:
            return None
        path = f"{scripts.STATE_DIR}/{server.record.id}/reset.log"
        script = f"[ ! -e {path} ] || tail -c {MAX_OUTPUT_BYTES} {path}"
        result = yield build_root_request(self.cluster, server.node, script)
        return evaluate_reset_output(
            server, require_success(result).stdout.decode(errors="replace")
        )

    def _read_objects(
        self, server: NodeState, attempt: Attempt, observation: Observation
    ) -> Query[RestoredObjects]:
        """Return what needs attention in the restored API of this server."""
        # The restored server checks its own password only after it has started.
        joining = [
            state.node
            for state in observation.nodes.values()
            if "started" not in state.markers or state.name == attempt.server
        ]
        read = partial(self.read_api.subquery, server.node)
        registered, plans, rejections = yield (
            read(RegisteredNode.path, parse_nodes),
            read(Plan.path, parse_plans) if attempt.version else None,
            {node.name: self._is_password_rejected(server.node, node) for node in joining},
        )
        nodes = registered.nodes if registered else ()
        names = {*attempt.plans, *list_upgrading_plans(plans or (), attempt.version)}
        unheld = [
            name
            for name in sorted(names)
            if any(node.get_label(f"plan.upgrade.cattle.io/{name}") != "disabled" for node in nodes)
        ]
        expected = {node.name for node in self.cluster.nodes} - attempt.destroyed.keys()
        gone = {*attempt.removed_nodes, *attempt.destroyed}
        absent = [
            node.name
            for node in nodes
            if node.name not in expected and (node.name in gone or not node.is_ready)
        ]
        return RestoredObjects(
            unheld_plans=tuple(unheld),
            rejected_nodes=tuple(name for name in rejections if rejections[name]),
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
    verdict = evaluate_reset(ResetRun(server.name, unit, lines))
    return ResetResult("" if verdict.state is ResetState.SUCCEEDED else verdict.reason, is_restored)


def parse_node_state(cluster: Cluster, node: Node, text: str) -> NodeState:
    """Parse the output of `observe.sh`."""
    lines: dict[str, list[str]] = defaultdict(list)
    for line in text.splitlines():
        key, _, value = line.partition(" ")
        lines[key].append(value)

    def get_all(key: str) -> tuple[str, ...]:
        return tuple(sanitize(value, _MAX_VALUE_LENGTH) for value in lines[key])

    def get_text(key: str) -> str:
        return "".join(get_all(key)[:1])

    def get_number(key: str, default: int = 0) -> int:
        if lines[key] and not re.fullmatch("[0-9]{1,12}", lines[key][0]):
            raise ParseError(f"`{key}` is not a number")
        return int(lines[key][0]) if lines[key] else default

    if not all(map(get_text, ("end", "unit", "now", "machine"))):
        raise ParseError("it is incomplete")
    now = get_number("now")
    last_start = get_number("restarted", get_number("started", now))
    is_guard_loaded = RESTORE_GUARD_FILE in " ".join(lines["drop-ins"])
    return NodeState(
        node,
        machine=lines["machine"][0],
        record=_parse_record("".join(lines["attempt"]), "".join(lines["record"])),
        markers=frozenset(lines["marker"]),
        has_guard=is_guard_loaded and RESTORE_GUARD_FILE in lines["drop-in-file"],
        is_busy=bool(lines["busy"]),
        unit_state=get_text("unit"),
        has_listeners=bool(lines["listens"]),
        version=get_text("version"),
        version_before=get_text("version-before"),
        volumes=get_all("volume"),
        files=frozenset(lines["path"]),
        preserved=get_all("preserved"),
        drill_markers=tuple(re.findall(r"(?am)^[\w-]+$", "\n".join(lines["drill"]))),
        saved_digest="".join(lines["saved"]),
        uploaded_digest="".join(lines["uploaded"]),
        running_reset=get_text("running-reset"),
        reset_age=now - get_number("reset", now),
        reset_status=get_number("reset-status") if lines["reset-status"] else None,
        started_at=get_number("started"),
        start_age=min(now - last_start, get_number("uptime", now)),
        members=_parse_members(cluster, "".join(lines["members"])),
    )


def _parse_record(attempt_id: str, text: str) -> AttemptRecord:
    """Parse what the step `guard` has recorded."""
    if not attempt_id:
        return AttemptRecord()
    if not (OBJECT_NAME.fullmatch(attempt_id) and _RECORD.fullmatch(text)):
        raise ParseError(f"the record of a restore in {scripts.STATE_DIR} is damaged")
    server, digest, version, *replaces = text.split(",")
    return AttemptRecord(attempt_id, server, digest, version, tuple(replaces))


def _parse_members(cluster: Cluster, text: str) -> tuple[EtcdMember, ...]:
    """Parse the response of etcd's peer port, which is empty if etcd did not answer."""
    members = []
    for listed in as_json(list[_ListedMember])(text) if text else ():
        member = Member(id=listed.id, peer_urls=listed.peer_urls, name=listed.name)
        node = next(iter(find_member_nodes(member, cluster)), "")
        name = sanitize(listed.name, _MAX_VALUE_LENGTH)
        members.append(EtcdMember(listed.id, name, node, listed.is_learner))
    return tuple(members)


def _has_copy(attempt: Attempt, server: NodeState) -> bool:
    """Return whether the workstation has the archive that the server has made of its state."""
    try:
        with attempt.get_saved_path(server.name).open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest() == server.saved_digest
    except OSError:
        return False
