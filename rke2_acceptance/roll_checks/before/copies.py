"""Finds and verifies the copy of a snapshot that would survive the loss of its node."""

from __future__ import annotations

import hashlib
import os
import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.etcd.snapshot_files import (
    SnapshotFile,
    SnapshotFiles,
    check_copy_matches,
)
from rke2_acceptance.components.restore.snapshot import get_bastion_snapshot_dir
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Finding, Fix, combine_findings
from rke2_acceptance.queries.host.files import quote_path
from rke2_acceptance.queries.query import or_unknown
from rke2_acceptance.queries.results import Unknown
from rke2_acceptance.roll_checks.before.access import find_own_nodes
from rke2_acceptance.rolls.events import RollKind
from rke2_acceptance.transport.routes import list_logins

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.inventory.access import Login
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.roll_checks.context import RollContext

_WORKSTATION: Final = "the workstation"
_DEFAULT_DIRECTORY: Final = "~/rke2-snapshots"
_MAX_LOCATION_LENGTH: Final = 500


def list_replaced_nodes(roll: RollContext) -> list[str]:
    """Return the nodes whose disks the roll erases."""
    return list(roll.state.nodes) if roll.state.kind is RollKind.REPLACE else []


def find_copy(
    roll: RollContext, original: SnapshotFile, upload: str | None
) -> Query[tuple[str | None, Findings]]:
    """Return where an identical copy of the snapshot is, or else the reasons why there is none.

    A copy may be on the workstation, in S3, on the bastion or, without a bastion, on another node.
    """
    cluster, name = roll.cluster, original.path.rpartition("/")[2]
    excluded = {original.host, *list_replaced_nodes(roll)}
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
        results.append(_read_local_file(local))
        places.append(f"{local} on {_WORKSTATION}")
    found = [result for result in results if isinstance(result, SnapshotFile)]
    for copy in found:
        if not check_copy_matches(original, copy):
            return f"{copy.path} on {copy.host}", ()
    if upload:
        roll.note(f"{name} is in S3. Its size there was compared, but not its hash.")
        return sanitize(upload, _MAX_LOCATION_LENGTH), ()
    if hosts and not (local and roll.options.get("snapshot_copy")):
        hint = _format_copy_command(cluster, original, hosts[0], path)
    elif local:
        hint = _format_copy_command(cluster, original, None, str(local))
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


def _read_local_file(path: Path) -> SnapshotFile | Unknown | None:
    """Return the size and the digest of a file on the workstation, or None if there is none."""
    try:
        if not path.is_file():
            return None
        with path.open("rb") as file:
            digest, size = hashlib.file_digest(file, "sha256").hexdigest(), file.tell()
    except OSError as error:
        return Unknown(Finding(f"{path} cannot be read: {error.strerror}", where=_WORKSTATION))
    return SnapshotFile(_WORKSTATION, str(path), "regular file", size, 0, digest, "", "")


def _format_copy_command(
    cluster: Cluster, original: SnapshotFile, host: str | None, path: str
) -> str:
    """Return the advice to copy the snapshot to a private file on a host or on the workstation."""
    sudo = ["sudo"] if cluster.node(original.host).login.sudo else []
    read = shlex.join([*_build_ssh_command(cluster, original.host), *sudo, "cat", original.path])
    directory = quote_path(path.rpartition("/")[0] or "/")
    write = f"umask 077 && mkdir -p {directory} && cat > {quote_path(path)}"
    write = shlex.join([*_build_ssh_command(cluster, host), write]) if host else f"({write})"
    return f"on {_WORKSTATION}: {read} | {write}"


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
