"""A simulation of `rke2 server --cluster-reset` and of each way in which it can fail.

The wording, streams and exit codes were measured on a real run (captures: k3s-reset.out).
"""

import hashlib
import math
import posixpath
from functools import partial
from typing import NoReturn

from rke2_acceptance.cluster.inventory.access import Endpoint
from rke2_acceptance.lab.api.objects import ObjectStore
from rke2_acceptance.lab.components.etcd import membership
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster, EtcdMember
from rke2_acceptance.lab.components.etcd.membership import generate_member_name, is_bootstrap_server
from rke2_acceptance.lab.components.nodes import passwd
from rke2_acceptance.lab.components.nodes.servers import STATIC_POD_PROCESSES
from rke2_acceptance.lab.components.restore import snapshots
from rke2_acceptance.lab.contents.populate import populate_new_cluster
from rke2_acceptance.lab.model import journal
from rke2_acceptance.lab.model.filesystem import FileType
from rke2_acceptance.lab.model.injected_faults import ClusterResetOutcome
from rke2_acceptance.lab.tools.call import Invocation, format_compact_json

_RESET_SUCCESS_MESSAGE = (
    "Managed etcd cluster membership has been reset, restart without --cluster-reset flag now. "
    "Backup and delete ${datadir}/server/db on each peer etcd server and rejoin the nodes"
)
_DATABASE_ERROR_PREFIX = (
    "Error: starting kubernetes: failed to start cluster: start managed database: "
)
_ETCD_UNREACHABLE_MESSAGE = (
    "Failed to test etcd connection: failed to get etcd status: rpc error: code = Unavailable desc "
    '= connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:2379: connect: '
    'connection refused"'
)


class _FatalError(Exception):
    """The process logs this message at level=fatal and exits with status 1."""


class ClusterReset:
    """One run of a cluster reset. It restores nothing if `path` is None or empty."""

    def __init__(self, call: Invocation, path: str | None) -> None:
        self._call, self._snapshot_path = call, path
        self._log = partial(journal.print_logrus_line, call)
        self._pause = call.world.timeline.sleep
        self._fault = call.world.faults.reset_outcome

    async def run(self) -> int:
        """Reset the cluster and return the exit status."""
        try:
            await self._prepare()
            cluster = self._start_single_member_cluster(
                self._restore_snapshot(self._snapshot_path) if self._snapshot_path else None
            )
            await self._finish()
        except _FatalError as error:
            self._log("fatal", str(error))
            return 1
        cluster.leader_node = ""
        return 0

    async def _prepare(self) -> None:
        """Check the preconditions of a reset and stop the static pods."""
        world, host, log = self._call.world, self._call.host, self._log
        if not is_bootstrap_server(host):
            reason = "while server URL is set - remove server from configuration before resetting"
            raise _FatalError(f"Error: cannot perform cluster-reset {reason}")
        if not host.files.exists(token_path := f"{host.data_dir}/server/token"):
            reason = "does not exist, please pass --token to complete the restoration"
            raise _FatalError(f"Error: {token_path} {reason}")
        if self._fault is ClusterResetOutcome.FLAG_IGNORED:
            log("info", "Running kube-apiserver --advertise-port=6443 --allow-privileged=true")
            await self._pause(math.inf)
        if "supervisor" in host.processes:
            if not world.is_etcd_available(host):
                # On a real cluster, this hung for 577 s without an error, and the flag was written.
                host.files.add_file(membership.get_reset_flag_path(host), b"", 0o600)
                await self._pause(math.inf)
            reason = "listen tcp 127.0.0.1:6444: bind: address already in use"
            log("warning", f"Error starting load balancer: {reason}")
            raise _FatalError(f"Error: {reason}")
        log("info", "Static pod cleanup in progress")
        if self._fault is ClusterResetOutcome.CLEANUP_TIMEOUT:
            await self._pause(world.delays.cluster_reset)
            raise _FatalError("static pod cleanup timed out")
        host.processes -= STATIC_POD_PROCESSES
        log("info", "Static pod cleanup completed successfully")
        log("info", "Managed etcd cluster bootstrap already complete and initialized")
        await self._pause(
            math.inf
            if self._fault is ClusterResetOutcome.HANGS
            else world.delays.cluster_reset_failure
        )
        if not self._snapshot_path and host.files.exists(membership.get_reset_flag_path(host)):
            raise _FatalError(
                f"{_DATABASE_ERROR_PREFIX}Managed etcd cluster membership was previously "
                f"reset, please remove "
                "the cluster-reset flag and start rke2 normally. If you need to perform another "
                f"cluster reset, you must first manually delete the file at "
                f"{membership.get_reset_flag_path(host)}"
            )

    def _restore_snapshot(self, path: str) -> ObjectStore:
        """Return the objects in the snapshot.

        As in RKE2, the old database is moved away before the snapshot is validated.
        """
        host, content = self._call.host, self._read_snapshot(path)
        stamp = int(self._call.world.now(host).timestamp())
        while host.files.exists(target := f"{host.db_dir}/etcd-old-{stamp}"):
            stamp += 1
        if not host.files.exists(membership.get_etcd_dir(host)):
            raise _FatalError(
                f"{_DATABASE_ERROR_PREFIX}rename {membership.get_etcd_dir(host)} {target}: no such "
                f"file or directory"
            )
        host.files.move(membership.get_etcd_dir(host), target)
        self._log("info", f"Pre-restore etcd database moved to {target}")
        try:
            store = snapshots.load_snapshot(path, content)
        except snapshots.SnapshotError as error:
            if content.startswith(b"\0") and len(content) > 100:
                damage = (
                    membership.CORRUPT_CONTENT
                    if "expected" in str(error)
                    else membership.TRUNCATED_CONTENT
                )
                membership.write_database(host, damage)
            self._abort(str(error))
        for step in ("restoring snapshot", "restored snapshot"):
            line = {"level": "info", "logger": "rke2-etcd-client", "msg": step, "path": path}
            self._call.print_error(format_compact_json(line))
        return store

    def _read_snapshot(self, path: str) -> bytes:
        """Return the content of the snapshot file, altered as the injected fault requires."""
        files = self._call.files
        if (
            not path.startswith("/")
            or self._fault is ClusterResetOutcome.PATH_GONE
            or not files.exists(path)
        ):
            self._abort(f"etcd: snapshot path does not exist: {path}")
        if files.get_entry(path).kind is FileType.DIRECTORY:
            self._abort(f"etcd: snapshot path must be a file, not a directory: {path}")
        if path.endswith(".zip"):
            self._log("info", f"Decompressing etcd snapshot file: {path}")
            self._abort(f"open {posixpath.dirname(path)}{path}: no such file or directory")
        content = files.read(path)
        if self._fault is ClusterResetOutcome.FILE_TRUNCATED:
            return content[: len(content) // 2 + 7]
        if self._fault is ClusterResetOutcome.FILE_DAMAGED:
            return content[:4096] + bytes([content[4096] ^ 1]) + content[4097:]
        return b"" if self._fault is ClusterResetOutcome.FILE_EMPTY else content

    def _abort(self, reason: str) -> NoReturn:
        """Log the shutdown messages and raise a fatal database error with this reason."""
        self._log("info", "Shutdown request received")
        self._log("warning", "failed to list etcd members: context canceled")
        raise _FatalError(f"{_DATABASE_ERROR_PREFIX}{reason}")

    def _start_single_member_cluster(self, store: ObjectStore | None) -> EtcdCluster:
        """Create and return the single-member etcd cluster that a reset leaves behind."""
        world, host = self._call.world, self._call.host
        world.serial += 1
        self._log("info", "Starting etcd for new cluster, cluster-reset=true")
        # The IDs are derived from the peer URL, so a second restore keeps them.
        cluster_id = world.seed.derive_integer("restored cluster")
        peer_url = f"https://{Endpoint(host.machine.address, 2380)}".encode()
        member_id = int.from_bytes(hashlib.sha1(peer_url, usedforsecurity=False).digest()[:8])
        if store is None or self._fault is ClusterResetOutcome.WITHOUT_RESTORE:
            store = world.get_host_store(host)
        elif self._fault is ClusterResetOutcome.EMPTIED:
            store = ObjectStore()
        if (before := world.get_etcd_cluster(host)) and not self._snapshot_path:
            cluster_id, member_id = before.id, before.list_members_on(host.name)[0].id
            world.etcd.remove(before)
        for old_cluster in world.etcd:
            old_cluster.detach_node(host.name)
        member = EtcdMember(
            member_id, generate_member_name(world, host), host.name, host.machine.address
        )
        cluster = EtcdCluster(
            cluster_id, 2, 1200, [member], key=f"reset {world.serial}", objects=store
        )
        world.etcd.insert(0, cluster)
        membership.create_database(world, host, cluster, member)
        if self._fault is ClusterResetOutcome.EMPTIED:
            populate_new_cluster(world, host, cluster)
        return cluster

    async def _finish(self) -> None:
        """Write the reset flag and log the final messages, or fail as the fault requires."""
        log, outcome = self._log, self._fault
        while outcome is ClusterResetOutcome.LOOPS:
            log("info", _ETCD_UNREACHABLE_MESSAGE)
            log("info", "Waiting for etcd server to become available")
            await self._pause(self._call.world.delays.cluster_reset_failure)
        log("info", _ETCD_UNREACHABLE_MESSAGE)
        self._call.files.add_file(membership.get_reset_flag_path(self._call.host), b"", 0o600)
        await self._pause(self._call.world.delays.cluster_reset)
        if outcome is ClusterResetOutcome.DIES_LATE:
            raise _FatalError("context canceled")
        log("info", "Connection to etcd is ready")
        log("info", "ETCD server is now running")
        log("info", "rke2 is up and running")
        if outcome is ClusterResetOutcome.OTHER_TOKEN:
            reason = "bootstrap data already found and encrypted with different token"
            log("error", f'Shutdown request received: "failed to save bootstrap data: {reason}"')
            log("info", "Stopping etcd server...")
            raise _FatalError("context canceled")
        log("warning", "Bootstrap key already exists")
        for port in range(40100, 40110) if outcome is ClusterResetOutcome.ERRORS_FIRST else ():
            log("error", f"Sending HTTP/1.1 503 response to 127.0.0.1:{port}")
        log("warning", "Updating bootstrap data on disk from datastore")
        passwd.write_from_settings(self._call.world, self._call.host)
        if outcome is ClusterResetOutcome.OLD_WORDING:
            log("info", _RESET_SUCCESS_MESSAGE)
        elif outcome is not ClusterResetOutcome.NO_MESSAGE:
            log("error", f'Shutdown request received: "{_RESET_SUCCESS_MESSAGE}"')
        log("info", "Stopping etcd server...")
        log("info", "etcd server stopped")
