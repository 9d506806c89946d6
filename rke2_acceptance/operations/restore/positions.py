"""Adds the position of each server's database to an observation. It reads only a few pages."""

from dataclasses import replace

from rke2_acceptance.cluster.queries.findings import split_into_findings
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.backup.errors import CorruptDatabaseError, SnapshotError
from rke2_acceptance.components.backup.member_database import RemoteFile, read_position
from rke2_acceptance.operations.restore.parsing import build_member
from rke2_acceptance.operations.restore.survivors import find_database, list_survivors
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.prefetch import BatchClient
lazy from rke2_acceptance.operations.restore.state import EtcdMember, Observation


@without_traceback
def read_positions(
    cluster: Cluster, client: BatchClient, observation: Observation, *, only: str = ""
) -> Observation:
    """Return the observation with the positions of all databases, or of one server's."""
    positions = {}
    unreadable = {}
    for state in list_survivors(observation):
        if only not in {"", state.name}:
            continue
        file = RemoteFile(cluster, client, state.name, find_database(state, observation))
        try:
            positions[state.name] = read_position(file)
        except (SnapshotError, InconclusiveError) as error:
            unreadable[state.name] = describe_read_error(error)
    return replace(observation, positions=positions, unreadable_databases=unreadable)


def read_recorded_members(
    cluster: Cluster, client: BatchClient, observation: Observation, server: str
) -> tuple[EtcdMember, ...]:
    """Return the members that a server's database lists, or none if it cannot be read."""
    if server not in observation.positions:
        observation = read_positions(cluster, client, observation, only=server)
    position = observation.positions.get(server)
    return tuple(build_member(cluster, member) for member in position.members) if position else ()


def describe_read_error(error: SnapshotError | InconclusiveError) -> str:
    """Return why a server's database cannot be read, in one clause."""
    if isinstance(error, CorruptDatabaseError):
        return f"it is corrupt: {error.finding.details[0]}"
    if isinstance(error, SnapshotError):
        return error.finding.headline
    return split_into_findings(error)[0].headline
