"""Checks that a verified etcd snapshot and its off-node copy exist before and after a roll."""

import hashlib
import os
import re
import shlex
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, NamedTuple

from rke2_acceptance.cluster.queries.commands import RKE2
from rke2_acceptance.cluster.queries.findings import Finding, Fix, combine_findings
from rke2_acceptance.cluster.queries.host.clocks import build_clock_request, read_clock_skew
from rke2_acceptance.cluster.queries.host.files import quote_path
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.query import DryRunClient, or_unknown, run_query
from rke2_acceptance.cluster.queries.results import Unknown, require_known
from rke2_acceptance.cluster.transport.routes import list_logins
from rke2_acceptance.common.messages.text import format_age, sanitize
from rke2_acceptance.components.etcd import snapshot_files
from rke2_acceptance.components.etcd.snapshot_files import (
    SnapshotFile,
    SnapshotFiles,
    check_copy_matches,
)
from rke2_acceptance.components.etcd.snapshots import Snapshots
from rke2_acceptance.components.nodes.installation import Installation, normalize_version
from rke2_acceptance.components.nodes.setting_keys import get_value
from rke2_acceptance.components.nodes.setting_values import reduce_settings, value_satisfies
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.components.restore_drill.snapshot import get_bastion_snapshot_dir
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.operations.roll_checks.maintenance import format_advice
from rke2_acceptance.operations.roll_checks.preflight import find_own_nodes
from rke2_acceptance.operations.roll_checks.target import read_api_metrics
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from rke2_acceptance.procedures.rolls.state import NodeStatus
from rke2_acceptance.records.applylog.canonical_json import format_timestamp
from rke2_acceptance.records.applylog.legacy_text import parse_copy_location
lazy from rke2_acceptance.cluster.inventory.access import Login
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.procedures.rolls.state import Roll

WORKSTATION: Final = "the workstation"
_DEFAULT_DIRECTORY: Final = "~/rke2-snapshots"
_MAX_LOCATION_LENGTH: Final = 500

# The path ends up in commands that the operator copies, so it may contain only plain characters.
_PATH: Final = re.compile(r"/[\w./@+-]*/\w[\w.@+-]*-(?P<taken>\d{10})(?:\.zip)?", re.ASCII)
_RETENTION_KEY: Final = "etcd-snapshot-name"
_DEFAULT_RETENTION_PREFIX: Final = "etcd-snapshot"


class Location(NamedTuple):
    """Where a snapshot is. It has no host if it is on the workstation or in S3."""

    host: str | None
    path: str

    @property
    def is_in_s3(self) -> bool:
        """Return whether the path is the URL of an upload."""
        return self.path.startswith("s3://")

    def __str__(self) -> str:
        return self.path if self.is_in_s3 else f"{self.path} on {self.host or WORKSTATION}"


def get_copy_location(saved: Mapping[str, Any]) -> Location | None:
    """Return where the copy of a roll's saved snapshot is, or None if it has none."""
    if not (text := saved.get("copy")):
        return None
    # The locations are stored by their text, because release 0.7 updates only the text.
    return Location(*saved.get("locations", {}).get(text) or parse_copy_location(text))


def _list_replaced_nodes(roll: RollContext) -> list[str]:
    """Return the nodes whose disks the roll erases."""
    return list(roll.state.nodes) if roll.state.kind is RollKind.REPLACE else []


def _find_copy(
    roll: RollContext, original: SnapshotFile, upload: str | None
) -> Query[tuple[Location | None, Findings]]:
    """Return where an identical copy of the snapshot is, or else the reasons why there is none.

    A copy may be on the workstation, in S3, on the bastion or, without a bastion, on another node.
    """
    cluster, name = roll.cluster, original.path.rpartition("/")[2]
    excluded = {original.host, *_list_replaced_nodes(roll)}
    hosts = _list_copy_hosts(cluster, excluded)
    path = f"{get_bastion_snapshot_dir(cluster)}/{name}"
    details = roll.query(SnapshotFiles).file_details
    own_nodes, results = yield (
        find_own_nodes(roll),
        [or_unknown(details.subquery(host, path)) for host in hosts],
    )
    places = [f"{path} on {hosts[0] if len(hosts) == 1 else 'the other nodes'}"] if hosts else []
    local = _get_local_path(roll, name) if excluded.isdisjoint(own_nodes) else None
    if local:
        results.append(read_local_file(local))
        places.append(f"{local} on {WORKSTATION}")
    found = [result for result in results if isinstance(result, SnapshotFile)]
    for copy in found:
        if not check_copy_matches(original, copy):
            return Location(copy.host if copy.host in hosts else None, copy.path), ()
    if upload:
        roll.note(f"{name} is in S3. Its size there was compared, but not its hash.")
        return Location(None, sanitize(upload, _MAX_LOCATION_LENGTH)), ()
    if hosts and not (local and roll.options.get("snapshot_copy")):
        hint = _format_copy_command(roll, original, hosts[0], path)
    elif local:
        hint = _format_copy_command(roll, original, None, str(local))
    else:
        hint = "run the suite on another machine and copy it there, or set `etcd-s3` for RKE2"
    findings = [finding for copy in found for finding in check_copy_matches(original, copy)]
    unknown = [result.reason for result in results if isinstance(result, Unknown)]
    if not findings and (not unknown or len(unknown) < len(hosts)):
        searched = [f"there is no {location}" for location in places]
        observed = "the snapshot has no off-node copy"
        findings = [Finding(observed, details=[*searched, "RKE2 lists no upload of it to S3"])]
    return None, combine_findings((Finding(item, hint=Fix(hint)) for item in findings), unknown)


def _list_copy_hosts(cluster: Cluster, excluded: set[str]) -> list[str]:
    """Return the hosts that may have a copy, starting with the one to advise."""
    if bastion := cluster.bastion:
        addresses = {str(cluster.node(name).address) for name in excluded}
        if addresses.isdisjoint({bastion.address, str(bastion.lan_address)}):
            return [bastion.name]
    # A snapshot contains every Secret, which servers have anyway.
    nodes = (*cluster.control_planes, *cluster.workers)
    return [node.name for node in nodes if node.name not in excluded]


def _get_local_path(roll: RollContext, name: str) -> Path:
    """Return where a copy on the workstation would be. The option names a file or a directory."""
    given = roll.options.get("snapshot_copy") or roll.cluster.controller.get("snapshots")
    path = Path(os.path.expanduser(given or _DEFAULT_DIRECTORY)).absolute()  # noqa: PTH111
    return path if os.path.isfile(path) or path.name == name else path / name  # noqa: PTH113


def read_local_file(path: Path) -> SnapshotFile | Unknown | None:
    """Return the size and the digest of a file on the workstation, or None if there is none."""
    try:
        if not path.is_file():
            return None
        with path.open("rb") as file:
            digest, size = hashlib.file_digest(file, "sha256").hexdigest(), file.tell()
    except OSError as error:
        return Unknown(Finding(f"{path} cannot be read: {error.strerror}", where=WORKSTATION))
    return SnapshotFile(WORKSTATION, str(path), "regular file", size, 0, digest, "", "")


def _format_copy_command(
    roll: RollContext, original: SnapshotFile, host: str | None, path: str
) -> str:
    """Return the advice to copy the snapshot to a private file on a host or on the workstation."""
    cluster = roll.cluster
    read = _format_read_command(roll, original)
    directory = quote_path(path.rpartition("/")[0] or "/")
    write = f"umask 077 && mkdir -p {directory} && cat > {quote_path(path)}"
    write = shlex.join([*_build_ssh_command(cluster, host), write]) if host else f"({write})"
    return f"on {WORKSTATION}: {read} | {write}"


def _format_read_command(roll: RollContext, file: SnapshotFile) -> str:
    """Return a command for the workstation that prints a file which only root can read."""
    ssh = _build_ssh_command(roll.cluster, file.host)
    if not roll.cluster.node(file.host).login.sudo:
        return shlex.join([*ssh, "cat", file.path])
    # A terminal on the host would corrupt the file, so sudo has to read the password from stdin.
    with_password = shlex.join([*ssh, "sudo", "-S", "cat", file.path])
    if password_file := roll.options.get("sudo_password_file"):
        return f"{with_password} < {quote_path(str(password_file))}"
    if roll.options.get("ask_sudo_password"):
        return f"python3 -c 'import getpass; print(getpass.getpass())' | {with_password}"
    return shlex.join([*ssh, "sudo", "cat", file.path])


def _build_ssh_command(cluster: Cluster, host: str) -> list[str]:
    """Return the words of an `ssh` command that takes the same route to the host as the suite."""
    logins = list_logins(cluster)
    route = [logins[host]]
    while (via := route[0].via) and len(route) <= len(logins):
        route.insert(0, logins[via])
    return _build_route_command(cluster, [*cluster.jump_hosts, *route])


def _build_route_command(cluster: Cluster, route: Sequence[Login]) -> list[str]:
    """Return an `ssh` command for the last login of a route, which jumps through the others."""
    *hops, login = route
    argv = ["ssh"]
    if any(_list_ssh_options(cluster, hop) for hop in hops):
        # `ssh -J` cannot give a jump host options of its own.
        *command, destination = _build_route_command(cluster, hops)
        proxy = shlex.join(command).replace("%", "%%")
        forward = "'[%h]:%p'" if ":" in (login.address or "") else "%h:%p"
        argv += ["-o", f"ProxyCommand={proxy} -W {forward} {shlex.quote(destination)}"]
    elif hops:
        argv += ["-J", ",".join(_format_destination(hop, with_port=True) for hop in hops)]
    argv += ["-p", str(login.port)] if login.port not in {None, 22} else []
    return [*argv, *_list_ssh_options(cluster, login), _format_destination(login)]


def _list_ssh_options(cluster: Cluster, login: Login) -> list[str]:
    """Return the options for the login's files, and for an alias at another address."""
    options = ["-F", str(cluster.ssh_config)] if cluster.ssh_config and login.alias else []
    options += ["-i", str(login.key)] if login.key else []
    if login.known_hosts and login.known_hosts.parts[-2:] != (".ssh", "known_hosts"):
        options += ["-o", f"UserKnownHostsFile={login.known_hosts}"]
    return options + (["-o", f"HostName={login.address}"] if login.alias and login.address else [])


def _format_destination(login: Login, *, with_port: bool = False) -> str:
    """Return `user@host`, or the form that `ssh -J` takes."""
    host = login.alias or str(login.address)
    if with_port:
        host = f"[{host}]" if ":" in host else host
        host += f":{login.port}" if login.port not in {None, 22} else ""
    return f"{login.user}@{host}" if login.user else host


@dataclass(frozen=True, slots=True)
class LocalSnapshot:
    """A snapshot on a server.

    Attributes:
        created: The time in its name, which is by the server's clock.
        taken_by: The latest time at which it may have been taken, by the workstation's clock.
        upload: The location of an upload to S3 that has the same name and size, if there is one.
    """

    node: str
    path: str
    created: datetime
    taken_by: float
    upload: str | None

    @property
    def name(self) -> str:
        """Return the name of its file."""
        return self.path.rpartition("/")[2]

    @property
    def age(self) -> float:
        """Return how many seconds ago it was taken."""
        return time.time() - self.taken_by


def changes_a_server(roll: Roll, cluster: Cluster) -> bool:
    """Return whether the roll includes a server. A roll of agents does not put etcd at risk."""
    return any(node.name in roll.nodes for node in cluster.control_planes)


def check_snapshot_before(roll: RollContext) -> Query[Findings]:
    """Return findings unless there is a recent, intact on-demand snapshot, and save its facts."""
    if (yield from _has_changed_a_node(roll)):
        return (yield from _check_saved_snapshot(roll))
    snapshot, findings = yield from _find_snapshot_before(roll)
    if snapshot is None:
        return findings
    findings = yield from _verify(roll, snapshot, "pre")
    if not findings:
        roll.saved["snapshot"] = roll.facts["snapshot"] | {"copy": None}
    return findings


def check_snapshot_copy(roll: RollContext) -> Query[Findings]:
    """Return findings unless that snapshot has a copy off its node, and save where that is."""
    if (yield from _has_changed_a_node(roll)):
        snapshot = _get_saved_snapshot(roll)
    else:
        newest, findings = yield from _find_snapshot_before(roll)
        if newest is None:
            return findings
        snapshot = newest
    original = yield _read_file(roll, snapshot)
    if original is None:
        return snapshot_files.check_snapshot_intact(None, snapshot.node, snapshot.path)
    copy, findings = yield from _find_copy(roll, original, snapshot.upload)
    roll.facts["copy"] = str(copy) if copy else None
    if "snapshot" in roll.saved:
        roll.saved["snapshot"]["copy"] = roll.facts["copy"]
        roll.saved["snapshot"]["locations"] = {str(copy): list(copy)} if copy else {}
    return findings


def check_snapshot_still_recent(roll: RollContext) -> Query[Findings]:
    """Return a finding if the snapshot that `before` verified is gone or has become too old."""
    if (yield from _has_changed_a_node(roll)):
        roll.note("The first node has been changed or is down, so the roll keeps its snapshot.")
        return ()
    saved, limit = roll.state.facts["snapshot"], roll.limits.roll_start_max_age
    is_skipped = saved["node"] in roll.state.skipped
    listed = [] if is_skipped else (yield _list_on_node(roll, roll.cluster.node(saved["node"])))
    snapshot = next((snapshot for snapshot in listed if snapshot.name == saved["name"]), None)
    if snapshot and snapshot.age <= limit:
        roll.record_observed(
            f"The snapshot {saved['name']} on {saved['node']} is {format_age(snapshot.age)} old, "
            f"and the limit is {format_age(limit)}.",
            "next.snapshot",
        )
        return ()
    absence = "is on a skipped server" if is_skipped else "no longer exists"
    problem = f"is {format_age(snapshot.age)} old" if snapshot else absence
    finding = Finding(
        f"the roll's snapshot {problem}",
        where=saved["node"],
        expected=f"expected one from the last {format_age(limit)}",
        details=[saved["name"]],
        hint=Fix(f"{_format_save_command(roll, 'pre')}\nthen run `before` again"),
    )
    return (finding,)


def check_snapshot_after(roll: RollContext) -> Query[Findings]:
    """Return findings unless an intact snapshot was taken after the last node passed."""
    listed, unknown = yield from _list_snapshots(roll, roll.cluster.etcd_nodes)
    finished, earlier = _get_finish_time(roll.state), roll.state.facts.get("snapshot", {})
    if listed and listed[0].taken_by >= finished and listed[0].name != earlier.get("name"):
        findings = yield from _verify(roll, listed[0], "post")
        roll.saved["snapshot_after"] = roll.facts.get("snapshot")
        return findings
    finding = Finding(
        "no snapshot has been taken since the last node passed",
        details=[f"the newest is {snapshot.name}" for snapshot in listed[:1]],
        hint=Fix(_format_save_command(roll, "post")),
    )
    return combine_findings(() if unknown else [finding], unknown)


def plan_verification(roll: RollContext) -> Query[Findings]:
    """Show `--plan` the requests that verify a snapshot, whose name is known only at run time."""
    if isinstance(roll.client, DryRunClient):
        node, path = _list_sources(roll)[0].name, f"/{make_placeholder('snapshot')}"
        yield _verify(roll, LocalSnapshot(node, path, datetime.now(UTC), 0, None), "")
    return ()


def plan_copy(roll: RollContext) -> Query[Findings]:
    """Show `--plan` the requests that look for the copy of a snapshot."""
    if isinstance(roll.client, DryRunClient):
        node, path = _list_sources(roll)[0].name, f"/{make_placeholder('snapshot')}"
        yield _find_copy(roll, snapshot_files.SnapshotFile(node, path, "", 0, 0, "", "", ""), None)
    return ()


def _has_changed_a_node(roll: RollContext) -> Query[bool]:
    """Return whether a node has started and no longer runs its old version.

    A node that is down counts as changed, so that nothing prevents its repair.
    """
    for name in roll.state.list_nodes(NodeStatus.RESERVED, NodeStatus.FAILED):
        node, old = roll.cluster.node(name), roll.state.facts.get("versions", {}).get(name, "")
        running = yield or_unknown(roll.query(Installation).process_version.subquery(node))
        if isinstance(running, Unknown) or normalize_version(running) != normalize_version(old):
            return True
    return False


def _get_saved_snapshot(roll: RollContext) -> LocalSnapshot:
    """Return the snapshot that `before` has verified, without asking RKE2, which may be down."""
    saved = roll.state.facts["snapshot"]
    created = datetime.fromisoformat(saved["created"])
    copy = get_copy_location(saved)
    upload = copy.path if copy and copy.is_in_s3 else None
    return LocalSnapshot(saved["node"], saved["path"], created, created.timestamp(), upload)


def _check_saved_snapshot(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the roll's snapshot still has the content that was verified."""
    saved = roll.facts["snapshot"] = roll.state.facts["snapshot"]
    file = yield _read_file(roll, _get_saved_snapshot(roll))
    if file and file.sha256 == saved["sha256"]:
        return ()
    finding = Finding(
        f"the roll's snapshot {'has changed' if file else 'no longer exists'}",
        where=saved["node"],
        expected=f"expected {saved['path']} with the SHA-256 {saved['sha256']}",
        hint=Fix(
            f"put it back from {saved.get('copy') or 'a backup'}; a new snapshot cannot replace "
            "it, because a node has been changed"
        ),
    )
    return (finding,)


def _get_finish_time(roll: Roll) -> float:
    """Return when the last node passed. Checking a node again that had passed does not count."""
    finished, passed = 0.0, set[str | None]()
    for event in roll.events:
        if event.type is EventType.NODE_PASSED and event.node not in passed:
            finished = event.occurred_at.timestamp()
            passed.add(event.node)
        elif event.type in {EventType.RESERVED, EventType.NODE_FAILED}:
            passed.discard(event.node)
    return finished


def _find_snapshot_before(roll: RollContext) -> Query[tuple[LocalSnapshot | None, Findings]]:
    """Return the newest on-demand snapshot if it may be used, or else the reason why none may."""
    cluster, limit = roll.cluster, roll.limits.roll_start_max_age
    replaced = _list_replaced_nodes(roll)
    sources = _list_sources(roll)
    (listed, unknown), prefixes, metrics = yield (
        _list_snapshots(roll, sources),
        {node.name: or_unknown(_list_retention_prefixes(roll, node)) for node in sources},
        {
            node.name: or_unknown(read_api_metrics(cluster, node))
            for node in cluster.api_servers
            if node.name not in replaced
        },
    )
    newest = None
    passed_over = []
    for item in listed:
        # Retention may delete a snapshot before a rollback needs it.
        if not _has_prefix(item.name, require_known(prefixes[item.node])):
            newest = item
            break
        if not item.name.startswith(_DEFAULT_RETENTION_PREFIX):
            passed_over.append(f"retention deletes {item.name}, because of `{_RETENTION_KEY}`")
    expected = f"expected one from the last {format_age(limit)}"
    if newest is None:
        observed = "there is no on-demand snapshot"
    elif newest.age > limit:
        observed = f"the newest on-demand snapshot is {format_age(newest.age)} old"
    elif restarted := [
        name
        for name, result in metrics.items()
        if not isinstance(result, Unknown) and result[0].started > newest.taken_by
    ]:
        # A snapshot records no version, but no version changes without a new API server.
        observed = f"the API server on {restarted[0]} started after the newest on-demand snapshot"
        expected = "so that snapshot may be of an earlier version"
    else:
        return newest, ()
    finding = Finding(
        observed,
        expected=expected,
        details=[f"{newest.name} on {newest.node}"] if newest else passed_over[:1],
        hint=Fix(_format_save_command(roll, "pre")),
    )
    return None, combine_findings([finding] if listed or not unknown else [], unknown)


def _list_retention_prefixes(roll: RollContext, node: Node) -> Query[list[str]]:
    """Return how the names begin that the server's retention deletes, now or after its restart."""
    startup, nodes = yield (
        roll.query(Startup).settings.subquery(node),
        or_unknown(roll.query(Nodes).via_api.subquery()),
    )
    registered = None if isinstance(nodes, Unknown) else nodes.find_node(node.name)
    running = reduce_settings(registered.read_settings()) if registered else {}
    configured = [
        get_value(values, _RETENTION_KEY)
        for values in (startup.values, running)
        # With a retention of 0, RKE2 deletes nothing.
        if not value_satisfies(get_value(values, "etcd-snapshot-retention"), "0".__eq__)
    ]
    return [_DEFAULT_RETENTION_PREFIX, *filter(None, configured)] if configured else []


def _has_prefix(name: str, prefixes: Sequence[str]) -> bool:
    """Return whether the name begins with one of these values. RKE2 requires no dash after it."""
    return any(value_satisfies(prefix, name.startswith) for prefix in prefixes)


def _list_sources(roll: RollContext) -> list[Node]:
    """Return the etcd nodes whose snapshots will survive the roll."""
    replaced, nodes = _list_replaced_nodes(roll), roll.cluster.etcd_nodes
    return [node for node in nodes if node.name not in replaced] or list(nodes)


def _list_snapshots(
    roll: RollContext, nodes: Sequence[Node]
) -> Query[tuple[list[LocalSnapshot], list[str]]]:
    """Return the nodes' snapshots, newest first, and why some nodes could not list theirs."""
    results = yield [or_unknown(_list_on_node(roll, node)) for node in nodes]
    listed = [item for result in results if not isinstance(result, Unknown) for item in result]
    unknown = [result.reason for result in results if isinstance(result, Unknown)]
    return sorted(listed, key=lambda snapshot: -snapshot.taken_by), unknown


def _list_on_node(roll: RollContext, node: Node) -> Query[list[LocalSnapshot]]:
    """Return the snapshots that are stored on the node."""
    entries, clock = yield (
        roll.query(Snapshots).on_node.subquery(node),
        build_clock_request(roll.cluster, node.name),
    )
    skew = read_clock_skew(clock)
    uploads = {
        (entry.name, entry.size): entry.location
        for entry in entries
        if entry.location.startswith("s3://") and entry.ready and not entry.error
    }
    return [
        LocalSnapshot(
            node.name,
            match[0],
            datetime.fromtimestamp(int(match["taken"]), UTC),
            # The time in the name is rounded down to whole seconds.
            int(match["taken"]) + 1 - skew.ahead + skew.within,
            uploads.get((entry.name, entry.size)),
        )
        for entry in entries
        # A time in the future says nothing about the age, and would always count as the newest.
        if (match := _PATH.fullmatch(entry.path or ""))
        and int(match["taken"]) - skew.ahead - skew.within <= time.time() + 1
    ]


def _read_file(roll: RollContext, snapshot: LocalSnapshot) -> Query[SnapshotFile | None]:
    """Return the digests of the snapshot's file, or None if it does not exist."""
    return roll.query(snapshot_files.SnapshotFiles).file_details.subquery(
        snapshot.node, snapshot.path
    )


def _verify(roll: RollContext, snapshot: LocalSnapshot, prefix: str) -> Query[Findings]:
    """Return findings unless the snapshot is intact, and record what a restore needs to know."""
    file, token_digest = yield (
        _read_file(roll, snapshot),
        or_unknown(roll.query(Installation).token_digest.subquery(snapshot.node)),
    )
    if file and snapshot_files.is_complete_archive(file):
        if not (yield roll.query(SnapshotFiles).is_archive_intact.subquery(file.host, file.path)):
            observed = "the snapshot is corrupt: its archive is damaged, or its hash does not match"
            hint = Fix(_format_save_command(roll, prefix))
            return (Finding(observed, where=file.host, details=[file.path], hint=hint),)
    elif defects := snapshot_files.check_snapshot_intact(file, snapshot.node, snapshot.path):
        hint = Fix(_format_save_command(roll, prefix))
        # The last defect is the specific one. Being compressed comes first, and is none here.
        return (Finding(defects[-1], hint=hint),)
    roll.facts["snapshot"] = {
        "name": snapshot.name,
        "node": snapshot.node,
        "path": snapshot.path,
        "created": format_timestamp(snapshot.created),
        "sha256": file.sha256,
        "token_sha256": require_known(token_digest),
    }
    return ()


def _format_save_command(roll: RollContext, prefix: str) -> str:
    """Return the advice to take a snapshot that retention keeps, such as `pre-upgrade`."""
    node = _list_sources(roll)[0]
    if prefix == "post":
        # A rebuilt server has no snapshot yet, which the health checks would report.
        replaced = _list_replaced_nodes(roll)
        node = next((other for other in roll.cluster.etcd_nodes if other.name in replaced), node)
    name = f"{prefix}-{roll.state.kind}"
    prefixes = run_query(roll.client, or_unknown(_list_retention_prefixes(roll, node)))
    if not isinstance(prefixes, Unknown) and _has_prefix(f"{name}-{node.name}-", prefixes):
        name = f"keep-{name}"
    return format_advice(roll.cluster, node, f"sudo {RKE2} etcd-snapshot save --name {name}")
