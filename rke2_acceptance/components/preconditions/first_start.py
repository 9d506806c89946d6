"""Queries for when rke2-server first started on the first control-plane node.

The journal does not go back far enough. The server creates its directory on first start, and the
file system records that time. A rebuilt machine that hosts an older cluster has a newer directory,
so the creation time of the kube-system namespace is read too.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from rke2_acceptance.components.nodes import identity
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.host import clocks, units
from rke2_acceptance.queries.host.files import is_file_missing
from rke2_acceptance.queries.host.partial_results import parse_or_unknown
from rke2_acceptance.queries.kube.model import parse_object
from rke2_acceptance.queries.kube.namespaces import NamespaceObject
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_executed,
    require_success,
    value_or_unknown,
)

if TYPE_CHECKING:
    from rke2_acceptance.queries.clock import Skew
    from rke2_acceptance.queries.query import Observer, Query
    from rke2_acceptance.queries.requests import Result

SERVER_DATA_DIRECTORY = "/var/lib/rancher/rke2/server"
_BIRTH_TIME_LINE = re.compile(r"(?P<seconds>[1-9]\d{8,10}) directory\n?")


@dataclass(frozen=True, slots=True)
class FirstStart:
    """The evidence of the server's first start, with times by that host's clock.

    Attributes:
        node: the name of the host.
        directory_created: when the server's directory was created, or None if it has never started.
        cluster_created: when the kube-system namespace was created.
        clock: how far the host's clock is ahead of this machine's.
    """

    node: str
    directory_created: datetime | Unknown | None
    cluster_created: datetime | Unknown
    clock: Skew | Unknown


def query_first_server_start(observer: Observer) -> Query[FirstStart]:
    """Return the evidence of when rke2-server first started on the first control-plane node."""
    cluster, node = observer.cluster, observer.cluster.first_control_plane
    directory, unit, namespace, clock = yield (
        observer.command_on(node.name, f"sudo -n stat -c '%W %F' {SERVER_DATA_DIRECTORY}"),
        units.build_systemctl_show(
            cluster, node.name, units.SERVICE_PROPERTIES, "rke2-server.service"
        ),
        identity.build_kube_system_command(cluster, node),
        clocks.build_clock_request(cluster, node.name),
    )
    return FirstStart(
        node.name,
        value_or_unknown(lambda: _read_directory_birth_time(node.name, directory, unit)),
        parse_or_unknown(namespace, parse_namespace_creation_time),
        value_or_unknown(lambda: clocks.read_clock_skew(clock)),
    )


def parse_directory_birth_time(text: str) -> datetime:
    """Parse a directory's creation time from the output of `stat -c '%W %F'`."""
    if (match := _BIRTH_TIME_LINE.fullmatch(text)) is None:
        raise ParseError("not a directory with a creation time")
    return datetime.fromtimestamp(int(match["seconds"]), UTC)


def parse_namespace_creation_time(text: str) -> datetime:
    """Parse the creation time from the JSON of the kube-system namespace."""
    identity.parse_kube_system_uid(text)
    return parse_object(text, NamespaceObject).metadata.require_created()


def _read_directory_birth_time(
    host: str, stat_result: Result, unit_result: Result
) -> datetime | None:
    """Return when the directory was created, or None if it is missing and RKE2 never ran."""
    if not is_file_missing(require_executed(stat_result)):
        return parse_stdout(require_success(stat_result), parse_directory_birth_time)
    server = units.read_unit(unit_result)
    if server.started or server.active not in {"inactive", "failed"}:
        message = f"rke2-server has run (now {server.active}), but its directory is missing"
        raise InconclusiveError(
            Finding(
                message, where=host, details=[SERVER_DATA_DIRECTORY], hint="find out who removed it"
            )
        )
    return None
