"""Measures whether a start of RKE2 would reset etcd, found a cluster or revive an old one."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.queries.host.units import Units
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.results import Unknown, require_executed, require_success
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.components.etcd.clusters import EtcdClusters
from rke2_acceptance.components.etcd.etcd import find_member_nodes
from rke2_acceptance.components.nodes.path_lookup import query_paths
from rke2_acceptance.components.nodes.setting_keys import get_value
from rke2_acceptance.components.nodes.start_rules.values import check_no_pending_reset
from rke2_acceptance.components.nodes.startup import Startup

if TYPE_CHECKING:
    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.cluster.queries.host.units import Unit
    from rke2_acceptance.components.nodes.startup import StartupSettings

_DATABASE_TEST: Final = f"sudo -n test -d {DATA_DIR}/server/db/etcd/member/wal"


class Harm(Enum):
    """What the next start of RKE2 on an etcd server would do."""

    RESETS_ETCD = auto()
    FOUNDS_CLUSTER = auto()
    REVIVES_OLD_CLUSTER = auto()
    MAY_FOUND_CLUSTER = auto()
    """This is not measured, so it is only a warning."""


@dataclass(frozen=True, slots=True)
class StartHazard:
    """The measured reason not to start RKE2 on a server.

    Attributes:
        reason: A clause that says what was measured, and what a start would do.
        ways_on: What to do instead. None of these steps starts anything.
    """

    server: Node
    unit: Unit
    harm: Harm
    reason: str
    ways_on: tuple[str, ...]


class ServerStarts(Observer):
    """Queries of what an etcd server would start with."""

    @query
    def has_database(self, server: Node) -> Query[bool]:
        """Return whether the server has the write-ahead log by which RKE2 recognizes a database."""
        result = require_executed((yield self.command_on(server.name, _DATABASE_TEST)))
        # sudo also exits with 1 if it refuses, but then it says why.
        if result.rc == 1 and not result.stderr.strip():
            return False
        require_success(result)
        return True

    @query
    def hazard(self, server: Node) -> Query[StartHazard | None]:
        """Return the harm that a start would do. What cannot be read is no harm."""
        # A host that does not answer must not time out once more for each further request.
        unit = yield or_unknown(self.observer_for(Units).rke2.subquery(server))
        if isinstance(unit, Unknown) or unit.load == "not-found":
            return None
        startup = self.observer_for(Startup)
        settings, paths, has_database = yield (
            or_unknown(startup.settings.subquery(server)),
            query_paths(startup, server),
            or_unknown(self.has_database.subquery(server)),
        )
        reset_settings = settings
        if isinstance(settings, Unknown):
            # An invalid file only delays a reset until someone corrects it.
            reset_settings = yield or_unknown(startup.settings_for_reset.subquery(server))
        if not isinstance(reset_settings, Unknown):
            for reset in check_no_pending_reset(reset_settings):
                return StartHazard(server, unit, Harm.RESETS_ETCD, reset.observed, reset.fix)
        if not isinstance(settings, Unknown):
            data_dir = (server.paths or paths).data_dir
            if has_database is False and _would_found_cluster(settings, data_dir):
                return _describe_founding(server, unit, data_dir)
        elif has_database is False and server == self.cluster.first_control_plane:
            # Only the first server normally has no `server`.
            reason = (
                "it has no etcd database, and its settings cannot be read. Without `server`, its "
                "next start founds a new cluster. Unless you intend that, stop the unit before "
                "you correct them, because systemd retries a failed start"
            )
            return StartHazard(server, unit, Harm.MAY_FOUND_CLUSTER, reason, ())
        if has_database is True and (yield from self._is_unlisted(server)):
            reason = "it has an etcd database, but the running cluster does not list it"
            way_on = (
                "Leave its database as it is, because the running cluster may be the wrong one. "
                "H10 says how to find that out: `rke2-acceptance health H10`"
            )
            return StartHazard(server, unit, Harm.REVIVES_OLD_CLUSTER, reason, (way_on,))
        return None

    def _is_unlisted(self, server: Node) -> Query[bool]:
        """Return whether a cluster runs whose list of members does not have the server."""
        if self.cluster.is_partial:
            # The server is then named after its SSH alias, which no member needs to have.
            return False
        clusters = yield self.observer_for(EtcdClusters).running.subquery()
        return any(
            server not in running.servers
            and all(
                server.name not in find_member_nodes(member, self.cluster)
                for member in running.members
            )
            for running in clusters
            if running.member_list
        )


def _would_found_cluster(settings: StartupSettings, data_dir: str) -> bool:
    """Return whether these settings found a cluster if that directory has no database."""
    values = settings.values
    # The suite does not support every path, and may have looked in the default one instead.
    is_examined = get_value(values, "data-dir").rstrip("/") in {"", data_dir}
    return is_examined and not get_value(values, "server")


def _describe_founding(server: Node, unit: Unit, data_dir: str) -> StartHazard:
    """Return the hazard of a server that has neither a database nor a cluster to join."""
    reason = (
        "it has no etcd database and no `server`, so a start founds a new cluster, which is right "
        "only at a cluster's first start"
    )
    way_on = (
        f"If the disk of {data_dir}/server/db is not mounted, mount it. If other servers have the "
        "data, set `server` to one of them. If none has, see `rke2-acceptance restore --help`."
    )
    return StartHazard(server, unit, Harm.FOUNDS_CLUSTER, reason, (way_on,))
