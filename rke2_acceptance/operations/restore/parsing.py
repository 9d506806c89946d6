"""Parses what `observe.sh` prints. All of it is untrusted text from a host."""

import hashlib
import re
from collections import defaultdict
from collections.abc import Iterable
from typing import Final

import msgspec

from rke2_acceptance.cluster.queries.json_models import as_json
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.backup.member_database import RecordedMember
from rke2_acceptance.components.etcd.etcd import Member, find_member_nodes
from rke2_acceptance.components.nodes.restore_guard import DRILL_GUARD_FILE, parse_drill_marks
from rke2_acceptance.components.nodes.startup import RESTORE_GUARD_FILE
from rke2_acceptance.operations.restore import scripts
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.state import (
    AttemptRecord,
    EtcdMember,
    HistoryEntry,
    NodeState,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node

OBJECT_NAME: Final = re.compile(r"[a-z0-9][a-z0-9.-]{0,252}")
"""Only such a name from a host or a snapshot may become part of a printed command."""
_RECORD: Final = re.compile(r"[\w.-]+,[0-9a-f]{64},[\w.+-]*(,[\w-]+)*", re.ASCII)
_PEER_URL: Final = re.compile(r"https://(?:(\w[\w.-]*)|\[([0-9a-fA-F:.]+)\]):\d+", re.ASCII)
_MAX_VALUE_LENGTH: Final = 400


def parse_node_state(cluster: Cluster, node: Node, text: str) -> NodeState:
    """Parse the output of `observe.sh`."""
    lines: dict[str, list[str]] = defaultdict(list)
    for line in text.split("\n"):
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
    rows = re.findall(r"(?m)^([0-9]{1,12}) (.+)$", "\n".join(lines["marker"]))
    marker_times = {name: int(seconds) for seconds, name in rows}
    marks = parse_drill_marks("\n".join(lines["drill"]))
    return NodeState(
        node,
        machine=lines["machine"][0],
        record=_parse_record("".join(lines["attempt"]), "".join(lines["record"])),
        markers=frozenset(marker_times),
        marker_times=marker_times,
        clock=now,
        answers=_parse_answers(cluster, marker_times),
        shared=_parse_shared("".join(lines["shared.json"])),
        history=tuple(filter(None, map(_parse_history_entry, lines["history"]))),
        reset_signs=get_all("reset-sign"),
        has_guard=is_guard_loaded and RESTORE_GUARD_FILE in lines["drop-in-file"],
        is_busy=bool(lines["busy"]),
        unit_state=get_text("unit"),
        has_listeners=bool(lines["listens"]),
        version=get_text("version"),
        version_before=get_text("version-before"),
        volumes=get_all("volume"),
        files=frozenset(lines["path"]),
        preserved=get_all("preserved"),
        drill_markers=tuple(f"{mark.state}-{mark.run}" for mark in marks if mark.is_used),
        unsealed_runs=tuple(mark.run for mark in marks if not mark.is_used),
        has_drill_guard=DRILL_GUARD_FILE in lines["drop-in-file"],
        seal_age=now - get_number("seal-time", now),
        has_kubelet_certificate=bool(lines["kubelet-certificate"]),
        saved_digest="".join(lines["saved"]),
        uploaded_digest="".join(lines["uploaded"]),
        running_reset=get_text("running-reset"),
        database_age=now - get_number("database-time") if lines["database-time"] else None,
        reset_age=now - get_number("reset", now),
        reset_status=get_number("reset-status") if lines["reset-status"] else None,
        restart_round=get_number("round") if lines["round"] else None,
        started_at=get_number("started"),
        start_age=min(now - last_start, get_number("uptime", now)),
        members=_parse_members(cluster, "".join(lines["members"])),
    )


def _parse_answers(cluster: Cluster, markers: Iterable[str]) -> dict[str, str]:
    """Return the server that each marker of the form `answered-NUMBER-ADDRESS` is about."""
    names = {scripts.get_node_address(node): node.name for node in cluster.etcd_nodes}
    return {
        marker: names.get(marker.split("-", 2)[-1], "")
        for marker in markers
        if marker.startswith("answered-")
    }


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
    records = as_json(list[RecordedMember])(text) if text else []
    return tuple(build_member(cluster, record) for record in records)


def build_member(cluster: Cluster, record: RecordedMember) -> EtcdMember:
    """Return a member with its node, and with whether a restore has given it its ID."""
    member = Member(id=record.id, peer_urls=record.peer_urls, name=record.name)
    # A new server may have the address of a lost one, so the member's name counts first.
    nodes = find_member_nodes(member, cluster)
    node = max(nodes, key=lambda name: record.name.rpartition("-")[0] == name, default="")
    address = _PEER_URL.fullmatch("".join(record.peer_urls[:1]))
    name = sanitize(record.name, _MAX_VALUE_LENGTH)
    # etcd also hashes the cluster's token and the time of a join. RKE2's restore has neither.
    digest = hashlib.sha1("".join(record.peer_urls).encode(), usedforsecurity=False).digest()
    has_restored_id = record.id == int.from_bytes(digest[:8])
    host = address[1] or address[2] if address else ""
    return EtcdMember(record.id, name, node, record.is_learner, has_restored_id, host)


def _parse_history_entry(text: str) -> HistoryEntry | None:
    """Parse the id, the record and the markers of a restore. Return None for a stray directory."""
    match text.split():
        case [attempt_id, record, *markers] if OBJECT_NAME.fullmatch(
            attempt_id
        ) and _RECORD.fullmatch(record):
            return HistoryEntry(_parse_record(attempt_id, record), frozenset(markers))
    return None


def _parse_shared(text: str) -> Attempt | None:
    """Parse a server's copy of the attempt. A damaged one says only that the attempt is open."""
    if not text:
        return None
    try:
        shared = msgspec.json.decode(text, type=Attempt)
    except ValueError, msgspec.DecodeError, RecursionError:
        return Attempt()
    names = (*shared.plans, *shared.removed_nodes, *shared.sightings)
    texts = (
        *(shared.began_by, shared.snapshot_name, shared.uid, *shared.nodes),
        *(
            part
            for reasons in (shared.off, shared.destroyed, shared.accepted)
            for item in reasons.items()
            for part in item
        ),
    )
    has_control_characters = re.search(r"[\x00-\x1f\x7f-\x9f]", "".join(texts))
    return (
        Attempt()
        if has_control_characters or not all(map(OBJECT_NAME.fullmatch, names))
        else shared
    )
