"""Compares a snapshot with the running cluster, to tell what a restore would undo.

It lists etcd's keys and revisions without their values. That covers every kind, including custom
resources, and reads no Secret.
"""

import shlex
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

import msgspec

from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import ParseError, parse_stdout
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.backup.contents import REGISTRY, clean_name, split_key
from rke2_acceptance.components.etcd.etcdctl import require_etcdctl_success, run_etcdctl
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.components.backup.contents import Contents

_KEYS_PER_PAGE: Final = 20_000
_MAX_PAGES: Final = 100
_END_OF_REGISTRY: Final = "/registry0"
# These change all the time, and the cluster recreates them.
_IGNORED: Final = frozenset(
    {"events", "leases", "masterleases", "peerserverleases", "ranges"}
    # RKE2 records a snapshot only after it has taken it, and lists the files again at its start.
    | {"etcdsnapshotfiles.k3s.cattle.io"}
)
_MAX_NAMES: Final = 8


class LiveKey(msgspec.Struct, frozen=True, gc=False):
    """A key of the running etcd, with the revisions of its creation and its last change."""

    key: bytes
    create_revision: int
    mod_revision: int


class _Page(msgspec.Struct, frozen=True):
    kvs: list[LiveKey]
    more: bool = False


def _parse_page(text: str) -> _Page:
    """Parse the output of `etcdctl get --keys-only -w json`, which must have a key."""
    with suppress(msgspec.DecodeError):
        page = msgspec.json.decode(text, type=_Page)
        if page.kvs:
            return page
    raise ParseError("not a list of etcd's keys")


class EtcdKeys(Observer):
    """Queries of the keys in the running etcd."""

    @query
    def on_member(self, node: Node) -> Query[dict[str, LiveKey]]:
        """Return the keys of all Kubernetes objects."""
        keys = {}
        start = REGISTRY
        for _ in range(_MAX_PAGES):
            key_range = f"{shlex.quote(start)} {_END_OF_REGISTRY}"
            arguments = f"get {key_range} --keys-only --limit={_KEYS_PER_PAGE}"
            result = yield run_etcdctl(self, node, arguments)
            page = parse_stdout(require_etcdctl_success(result), _parse_page)
            names = {item.key.decode(errors="backslashreplace"): item for item in page.kvs}
            keys.update(names)
            if not page.more:
                return keys
            start = REGISTRY + max(names).removeprefix(REGISTRY)
        raise InconclusiveError(f"etcd has more than {_MAX_PAGES * _KEYS_PER_PAGE:,} keys")


@dataclass(frozen=True, slots=True)
class Losses:
    """The names of the objects that were created, changed and deleted since, by resource.

    An object that was deleted and created again is listed as both.
    """

    created: dict[str, list[str]] = field(default_factory=dict)
    changed: dict[str, list[str]] = field(default_factory=dict)
    deleted: dict[str, list[str]] = field(default_factory=dict)

    def describe(self) -> list[str]:
        """Return sentences that count the objects, and name the namespaces, nodes and volumes."""
        effects = {"remove": self.created, "revert": self.changed, "bring back": self.deleted}
        lines = []
        for effect, objects in effects.items():
            counts = Counter({resource: len(names) for resource, names in objects.items()})
            kinds = [f"{resource} ({count:,})" for resource, count in counts.most_common()]
            if kinds:
                lines.append(f"A restore would {effect} {format_first_names(kinds, _MAX_NAMES)}.")
        nouns = {"namespaces": "Namespaces", "nodes": "Nodes", "persistentvolumes": "Volumes"}
        for resource, noun in nouns.items():
            for event, objects in (("created", self.created), ("deleted", self.deleted)):
                if resource in objects:
                    listed = format_first_names(map(clean_name, objects[resource]), _MAX_NAMES)
                    lines.append(f"{noun} {event} since the snapshot: {listed}.")
        lines = lines or ["Apart from leases and events, nothing has changed since the snapshot."]
        return [*lines, "A restore does not roll back the contents of volumes."]


def compare_keys(saved: Mapping[str, int], live: Mapping[str, LiveKey]) -> Losses:
    """Return the differences between a snapshot's revisions and the running cluster's."""
    losses = Losses()
    for key in sorted({*saved, *live}):
        resource, name = split_key(key)
        if resource in _IGNORED or not key.startswith(REGISTRY):
            continue
        if key not in saved:
            groups = [losses.created]
        elif key not in live:
            groups = [losses.deleted]
        elif live[key].create_revision > saved[key]:
            groups = [losses.created, losses.deleted]
        else:
            groups = [losses.changed] if live[key].mod_revision != saved[key] else []
        for group in groups:
            group.setdefault(clean_name(resource), []).append(name)
    return losses


def find_losses(ctx: Context, contents: Contents) -> Losses:
    """Return what restoring the snapshot would undo, according to the first member that answers.

    Raises:
        InconclusiveError: No member lists its keys, for example because the API is down.
    """
    errors = []
    for node in ctx.cluster.etcd_nodes:
        try:
            return compare_keys(contents.keys, ctx.query(EtcdKeys).on_member(node))
        except InconclusiveError as error:
            errors.append(error)
    raise errors[0] if errors else InconclusiveError("the cluster has no etcd member")
