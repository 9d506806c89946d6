"""`rke2 server --cluster-reset`: what a reset does, and each way in which it fails.

Wording, streams and exit codes: facts/real-run 1 to 12, captures k3s-reset.out.
"""

import math
import posixpath
from functools import partial
from typing import NoReturn

from rke2_acceptance.lab.api.new_cluster import populate
from rke2_acceptance.lab.api.objects import Store
from rke2_acceptance.lab.model import journal
from rke2_acceptance.lab.model.filesystem import Kind
from rke2_acceptance.lab.model.trouble import Reset
from rke2_acceptance.lab.subjects.etcd import databases
from rke2_acceptance.lab.subjects.etcd.etcd import EtcdCluster, Member
from rke2_acceptance.lab.subjects.etcd.membership import bootstraps, member_name
from rke2_acceptance.lab.subjects.imitation import compact
from rke2_acceptance.lab.subjects.nodes.servers import OF_THE_SERVER
from rke2_acceptance.lab.subjects.restore import snapshots
from rke2_acceptance.lab.tools.call import Call

_SENTENCE = (
    "Managed etcd cluster membership has been reset, restart without --cluster-reset flag now. "
    "Backup and delete ${datadir}/server/db on each peer etcd server and rejoin the nodes"
)
_MANAGED = "Error: starting kubernetes: failed to start cluster: start managed database: "
_TOKEN = "/var/lib/rancher/rke2/server/token"  # noqa: S105
_UNREACHABLE = (
    "Failed to test etcd connection: failed to get etcd status: rpc error: code = Unavailable desc "
    '= connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:2379: connect: '
    'connection refused"'
)


class _Fatal(Exception):  # noqa: N818
    """The process ends with this text at level=fatal and status 1."""


class ClusterReset:
    """One run of it; without a `path`, or with a script's empty one, it restores nothing."""

    def __init__(self, call: Call, path: str | None) -> None:
        self._call, self._path = call, path
        self._say = partial(journal.complain, call)
        self._pause = call.world.timeline.pause
        self._trouble = call.world.trouble.reset

    async def run(self) -> int:
        """Reset; the exit status."""
        try:
            await self._prepare()
            cluster = self._begin(self._restore(self._path) if self._path else None)
            await self._finish()
        except _Fatal as error:
            self._say("fatal", str(error))
            return 1
        cluster.led_by = ""
        return 0

    async def _prepare(self) -> None:
        world, host, say = self._call.world, self._call.host, self._say
        if not bootstraps(host):
            why = "while server URL is set - remove server from configuration before resetting"
            raise _Fatal(f"Error: cannot perform cluster-reset {why}")
        if not host.files.has(_TOKEN):
            why = "does not exist, please pass --token to complete the restoration"
            raise _Fatal(f"Error: {_TOKEN} {why}")
        if self._trouble is Reset.FLAG_IGNORED:
            say("info", "Running kube-apiserver --advertise-port=6443 --allow-privileged=true")
            await self._pause(math.inf)
        if "supervisor" in host.processes:
            if not world.etcd_serves(host):
                # Measured: 577 s without an error, and the flag is written.
                host.files.file(databases.RESET_FLAG, b"", 0o600)
                await self._pause(math.inf)
            why = "listen tcp 127.0.0.1:6444: bind: address already in use"
            say("warning", f"Error starting load balancer: {why}")
            raise _Fatal(f"Error: {why}")
        say("info", "Static pod cleanup in progress")
        if self._trouble is Reset.CLEANUP_TIMEOUT:
            await self._pause(world.pace.reset)
            raise _Fatal("static pod cleanup timed out")
        host.processes -= OF_THE_SERVER
        say("info", "Static pod cleanup completed successfully")
        say("info", "Managed etcd cluster bootstrap already complete and initialized")
        await self._pause(math.inf if self._trouble is Reset.HANGS else world.pace.refusal)
        if not self._path and host.files.has(databases.RESET_FLAG):
            raise _Fatal(
                f"{_MANAGED}Managed etcd cluster membership was previously reset, please remove "
                "the cluster-reset flag and start rke2 normally. If you need to perform another "
                f"cluster reset, you must first manually delete the file at {databases.RESET_FLAG}"
            )

    def _restore(self, path: str) -> Store:
        """Read the snapshot; the old database is moved away before the file is looked at."""
        host, content = self._call.host, self._content(path)
        stamp = int(self._call.world.now(host).timestamp())
        while host.files.has(target := f"{databases.FOLDER}/etcd-old-{stamp}"):
            stamp += 1
        if not host.files.has(databases.ETCD):
            raise _Fatal(f"{_MANAGED}rename {databases.ETCD} {target}: no such file or directory")
        host.files.move(databases.ETCD, target)
        self._say("info", f"Pre-restore etcd database moved to {target}")
        try:
            store = snapshots.restored(path, content)
        except snapshots.SnapshotError as error:
            if content.startswith(b"\0") and len(content) > 100:
                damage = databases.FLIPPED if "expected" in str(error) else databases.TRUNCATED
                databases.write(host, damage)
            self._give_up(str(error))
        for step in ("restoring snapshot", "restored snapshot"):
            line = {"level": "info", "logger": "rke2-etcd-client", "msg": step, "path": path}
            self._call.complain(compact(line))
        return store

    def _content(self, path: str) -> bytes:
        files = self._call.files
        if not path.startswith("/") or self._trouble is Reset.PATH_GONE or not files.has(path):
            self._give_up(f"etcd: snapshot path does not exist: {path}")
        if files.entry(path).kind is Kind.FOLDER:
            self._give_up(f"etcd: snapshot path must be a file, not a directory: {path}")
        if path.endswith(".zip"):
            self._say("info", f"Decompressing etcd snapshot file: {path}")
            self._give_up(f"open {posixpath.dirname(path)}{path}: no such file or directory")
        content = files.read(path)
        if self._trouble is Reset.FILE_TRUNCATED:
            return content[: len(content) // 2 + 7]
        if self._trouble is Reset.FILE_DAMAGED:
            return content[:4096] + bytes([content[4096] ^ 1]) + content[4097:]
        return b"" if self._trouble is Reset.FILE_EMPTY else content

    def _give_up(self, why: str) -> NoReturn:
        self._say("info", "Shutdown request received")
        self._say("warning", "failed to list etcd members: context canceled")
        raise _Fatal(f"{_MANAGED}{why}")

    def _begin(self, store: Store | None) -> EtcdCluster:
        """The cluster of one that a reset leaves."""
        world, host = self._call.world, self._call.host
        world.serial += 1
        self._say("info", "Starting etcd for new cluster, cluster-reset=true")
        # The ids come from the peer URL and the token, so a second restore finds them unchanged.
        number = world.seed.integer("restored cluster")
        own = world.seed.integer("restored member", host.name)
        if store is None or self._trouble is Reset.WITHOUT_RESTORE:
            store = world.objects_of(host)
        elif self._trouble is Reset.EMPTIED:
            store = Store()
        if (before := world.cluster_of(host)) and not self._path:
            number, own = before.id, before.on(host.name)[0].id
            world.etcd.remove(before)
        for each in world.etcd:
            each.leave(host.name)
        member = Member(own, member_name(world, host), host.name, host.machine.address)
        cluster = EtcdCluster(number, 2, 1200, [member], key=f"reset {world.serial}", objects=store)
        world.etcd.insert(0, cluster)
        databases.create(host, cluster, member)
        if self._trouble is Reset.EMPTIED:
            populate(world, host, cluster)
        return cluster

    async def _finish(self) -> None:
        say, trouble = self._say, self._trouble
        while trouble is Reset.LOOPS:
            say("info", _UNREACHABLE)
            say("info", "Waiting for etcd server to become available")
            await self._pause(self._call.world.pace.refusal)
        say("info", _UNREACHABLE)
        self._call.files.file(databases.RESET_FLAG, b"", 0o600)
        await self._pause(self._call.world.pace.reset)
        if trouble is Reset.DIES_LATE:
            raise _Fatal("context canceled")
        say("info", "Connection to etcd is ready")
        say("info", "ETCD server is now running")
        say("info", "rke2 is up and running")
        if trouble is Reset.OTHER_TOKEN:
            why = "bootstrap data already found and encrypted with different token"
            say("error", f'Shutdown request received: "failed to save bootstrap data: {why}"')
            say("info", "Stopping etcd server...")
            raise _Fatal("context canceled")
        say("warning", "Bootstrap key already exists")
        for port in range(40100, 40110) if trouble is Reset.ERRORS_FIRST else ():
            say("error", f"Sending HTTP/1.1 503 response to 127.0.0.1:{port}")
        say("warning", "Updating bootstrap data on disk from datastore")
        if trouble is Reset.OLD_WORDING:
            say("info", _SENTENCE)
        elif trouble is not Reset.NO_MESSAGE:
            say("error", f'Shutdown request received: "{_SENTENCE}"')
        say("info", "Stopping etcd server...")
        say("info", "etcd server stopped")
