"""Three fake servers on which the restore drill runs in milliseconds.

The drill, its context, its locks and its checks are real. The commands
that change a host are recorded in `changes`, and each query is answered with a healthy value unless
a test overrides it. A query that another component judges is answered with that check's findings.
"""

import re
from collections import defaultdict
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from itertools import count

from rke2_acceptance.cluster.queries.host.machine import (
    SERVER_DB_DIR,
    EtcdRemnants,
    MachineIdentity,
    Machines,
)
from rke2_acceptance.cluster.queries.kube.pods import Pods
from rke2_acceptance.cluster.queries.log_lines import parse_log_line
from rke2_acceptance.components.control_plane.outage import Mount, Mounts, NodeMounts, Ports
from rke2_acceptance.components.etcd.etcd import Etcd
from rke2_acceptance.components.etcd.snapshot_files import SnapshotFiles
from rke2_acceptance.components.etcd.snapshots import Snapshots
from rke2_acceptance.components.etcd.status import EtcdStatus
from rke2_acceptance.components.nodes.api import Api
from rke2_acceptance.components.nodes.identity import Identity
from rke2_acceptance.components.nodes.killall import Killall
from rke2_acceptance.components.nodes.restore_guard import RestoreGuards
from rke2_acceptance.components.nodes.rke2 import (
    AppliedServers,
    Rke2,
    Rke2ClusterConfig,
    Rke2NodeConfig,
)
from rke2_acceptance.components.preconditions.proxmox import Proxmox
from rke2_acceptance.components.restore_drill import preflight, restore
from rke2_acceptance.components.restore_drill.preflight import ServerSetup, ServerSetups
from rke2_acceptance.components.restore_drill.reset import ClusterResets, ResetRun
from rke2_acceptance.components.restore_drill.snapshot import Markers, Snapshot
from rke2_acceptance.components.restore_drill.verification import ContainerRuntime
from rke2_acceptance.components.secrets.encryption import Encryption
from rke2_acceptance.components.vip.vip import Vip
from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.drills.context import DrillContext
from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.drills.node_return import KUBE_PROXY_POD, NodeState
from rke2_acceptance.drills.units import DrillUnits, TransientUnit, UndoUnits
from rke2_acceptance.operations.disruption.model import Question
from rke2_acceptance.session.changes.health import DRILL_HEALTH_CHECKS
from selftests.components.restore_drill import (
    test_preflight,
    test_reset,
    test_restore,
    test_snapshot,
)
from selftests.components.texts import CPS
from selftests.components.world import Reply, build_result, wetopi
from selftests.drills.refusals.harness import ask_only

CP01, CP02, CP03 = CPS
BASTION = wetopi().admin_host
RUN = test_restore.RUN
PATH = test_snapshot.PATH
MARKERS = {1: test_restore.marker(), 2: test_restore.marker("u2", "rke2-acceptance-marker-2-x")}
FAILS = Reply(stderr="it did not work", rc=1)

_NO_WAITS = dict.fromkeys(("server_stop", "cluster_reset", "api_port_open", "peer_rejoin"), 0.0)
_CHANGES = {
    "install": r"cat > \S+/seal\.sh\.new",
    "arm": rf"--on-active=\d+s .*seal\.sh late {RUN} ",
    "reset": rf"seal\.sh commit {RUN} && exec \S+ server --cluster-reset ",
    "stop": rf"seal\.sh do {RUN} \d+ systemctl stop rke2-server",
    "killall": rf"seal\.sh do {RUN} \d+ .*/rke2-killall\.sh",
    "free-if-unused": rf"seal\.sh free {RUN} sent$",
    **{verb: rf"seal\.sh {verb} {RUN}$" for verb in ("open", "seal", "lift", "free", "end")},
    "lock": r"mkdir \S+/lock ",
    "latch": r"cat > \S+/latch$",
    "unlatch": r"rm -f \S+/latch$",
    "save": r"etcd-snapshot save",
    "create-marker-1": r"create configmap \S+-marker-1-",
    "create-marker-2": r"create configmap \S+-marker-2-",
    "delete-marker-1": r"delete configmap \S+-marker-1-",
    "delete-marker-2": r"delete configmap \S+-marker-2-",
    "delete": r"-- rm -rf ",
    "discard-reset": r"systemctl stop rke2-reset-",
}
_READS = {
    "marks": r"\] \|\| ls -1 ",
    "missing commands": r"command -v ",
    "database files": rf"ls -1 {SERVER_DB_DIR}$",
    "flags": r"^ls -1 ",
    "flag": r"^cat ",
    "step error": r"cat \S+/step\.sh\.error$",
    "clock": r"^date ",
    "old databases": r"^sudo -n find ",
    "step cleanup": r"systemctl (stop|reset-failed) '?rke2-drill-",
}
_COMMANDS = {name: re.compile(pattern) for name, pattern in (_CHANGES | _READS).items()}
_REPLIES = {
    "clock": Reply("1796044509.000000000\n"),
    "save": Reply(stderr=f'level=info msg="Snapshot {test_snapshot.NAME} saved."\n'),
    "create-marker-1": Reply(test_restore.config_map()),
    "create-marker-2": Reply(
        test_restore.config_map().replace(test_restore.NAME, MARKERS[2].name).replace("u1", "u2")
    ),
}
_FOREIGN_CHECKS = {
    preflight: ("check_encryption_enabled", "check_vm_snapshots_predate_rke2"),
    restore: ("check_server_ports_closed", "check_vip_on_preferred_server", "check_api_ready"),
}


def build_reset_run(status=0, text=test_reset.GOOD, *, active=None, load="loaded"):
    """Return a reset that has exited with this status and output, unless `active` is given."""
    active = active or ("failed" if status else "active")
    unit = TransientUnit("reset", load, active, "", "exit-code" if status else "success", status)
    return ResetRun(CP01, unit, tuple(map(parse_log_line, text.splitlines())))


def build_members(*hosts, suffix="1" * 8):
    return test_restore.membership(*(test_restore.member(host, suffix) for host in hosts))


def build_configuration(**values):
    return Rke2ClusterConfig((Rke2NodeConfig(CP01, None, values),), AppliedServers(frozenset(CPS)))


def build_setup(token_sha256=test_preflight.DIGEST):
    return ServerSetup(CP01, test_preflight.UNIT_FILE, frozenset(), token_sha256)


def build_mounts(host, *targets):
    return NodeMounts(host, tuple(Mount("/dev/sda", target, "ext4") for target in ("/", *targets)))


class _FakeQuery:
    """Stands in for a `@query` method, including its cache."""

    def __init__(self, servers, name, default):
        self._servers = servers
        self._name = name
        self._default = default

    def __call__(self, *arguments):
        key = (self._name, *(getattr(argument, "name", argument) for argument in arguments))
        last_change = self._servers.changes[-1] if self._servers.changes else None
        self._servers.queries[last_change].add(key)
        if key not in self._servers.cache:
            self._servers.cache[key] = self._servers.answer(*key, default=self._default)
        return self._servers.cache[key]

    def subquery(self, *arguments):
        yield None
        return self(*arguments)

    def refresh(self, *arguments):
        key = (self._name, *(getattr(argument, "name", argument) for argument in arguments))
        self._servers.cache.pop(key, None)
        return self(*arguments)


class FakeServers:
    """The client and the context of one drill.

    Attributes:
        changes: The changes that were sent, such as `stop rke-cp01`, whether or not they worked.
        commands: The latest request of each change, and of each command that only reads.
        queries: The name and arguments of each query, by the last change that preceded it.
        log: The title, state and host of each step in the apply log.
        unwritable_steps: The titles of the steps that cannot be logged.
    """

    def __init__(self, monkeypatch, token_file):
        self.changes = []
        self.commands = {}
        self.queries = defaultdict(set)
        self.log = []
        self.unwritable_steps = set()
        self.cache = {}
        self._overrides = []
        self._patch(monkeypatch)
        cluster = replace(wetopi(), controller={"node_token": token_file})
        authorization = Authorization("Ana", frozenset({"F6-3"}), datetime.now(UTC), 3600, "", "op")
        self.context = DrillContext(
            cluster,
            RUN,
            "F6-3",
            self,
            self.cache.clear,
            DrillLocks(cluster, self, {"run": RUN}),
            authorization,
            self._log,
            get_pending_signal=lambda: self.answer("signal", default=lambda: None),
            show_progress=lambda _: None,
            record_deviation=lambda _: None,
            add_note=lambda _: None,
            checks=replace(
                DRILL_HEALTH_CHECKS,
                check_disruption=ask_only(Question.KILLALL),
                read_states=self._read_states,
            ),
        )
        self.set_limits(**_NO_WAITS, vip_poll=0.001)
        self.snapshot = Snapshot(test_snapshot.NAME, PATH, "~/copy", *MARKERS.values(), "ca:1", ())

    def _read_states(self, cluster, _client, _agents):
        read_findings = partial(self.answer, "kube-proxy", default=lambda _: ())
        return {
            node: NodeState({KUBE_PROXY_POD: read_findings(node.name)})
            for node in cluster.control_planes
        }

    def set_limits(self, **limits):
        cluster = self.context.cluster
        self.context.cluster = replace(cluster, limits=replace(cluster.limits, **limits))

    def override(self, name, value, *, on=None, after=None, times=None):
        """Answer a query or command with this value, or raise it if it is an exception.

        Args:
            name: The name of the query, or a key of `_CHANGES` or `_READS`.
            value: The answer.
            on: The host, or another argument of the query, to which this is limited.
            after: The change that must have been sent before this takes effect.
            times: How often it takes effect, if not for ever.
        """
        uses = count() if times is None else iter(range(times))
        self._overrides.append((name, value, on, after, uses))

    def answer(self, name, *arguments, default):
        for overridden, value, on, after, uses in self._overrides:
            applies = overridden == name and on in {None, *arguments}
            if applies and after in {None, *self.changes} and next(uses, None) is not None:
                if isinstance(value, BaseException):
                    raise value
                return value
        return default(*arguments)

    def send(self, requests):
        return {request: self._run(request) for request in requests}

    refresh = send

    def _run(self, request):
        names = (name for name, pattern in _COMMANDS.items() if pattern.search(request.command))
        name = next(names, None)
        label = f"{name or request.command} {request.host}"
        self.commands[label] = request
        if name not in _READS:
            self.changes.append(label)
        reply = self.answer(name, request.host, default=lambda _: _REPLIES.get(name, Reply()))
        return build_result(request, reply)

    def _log(self, title, /, **fields):
        if title in self.unwritable_steps:
            return False
        self.log.append((title, fields.get("state"), fields.get("host")))
        return True

    def _get_services(self, host):
        is_stopped = f"stop {host}" in self.changes and f"lift {host}" not in self.changes
        return test_restore.services(ActiveState="inactive" if is_stopped else "active")

    def _get_members(self):
        restarted = [host for host in CPS if f"lift {host}" in self.changes]
        return build_members(*restarted) if restarted else build_members(*CPS, suffix="0" * 8)

    def _get_marker(self, host, _run, number):
        is_restored = number == 2 and f"reset {host}" in self.changes
        is_deleted = f"delete-marker-{number} {host}" in self.changes
        return None if is_restored or is_deleted else MARKERS[number]

    def _patch(self, monkeypatch):
        timer = TransientUnit("undo", "loaded", "active", "waiting")
        failed_step = TransientUnit("step", "loaded", "failed", "failed")
        queries = {
            "services": (DrillUnits, "services", self._get_services),
            "timer": (DrillUnits, "undo_units", lambda *_: UndoUnits(timer, timer)),
            "step": (DrillUnits, "step_unit", lambda *_: failed_step),
            "leftovers": (DrillUnits, "leftovers", lambda _: ()),
            "members": (Etcd, "membership", self._get_members),
            "sizes": (EtcdStatus, "via_all_servers", lambda: [test_preflight.progress(100)]),
            "marker": (Markers, "marker", self._get_marker),
            "machine": (Machines, "identity", lambda host: MachineIdentity("1" * 32, host)),
            "remnants": (Machines, "etcd_remnants", lambda _: EtcdRemnants(SERVER_DB_DIR, ())),
            "mounts": (Mounts, "for_node", build_mounts),
            "guard": (RestoreGuards, "is_guarded", lambda _: False),
            "endangered": (Killall, "endangered_mounts", lambda _: ()),
            "snapshot directory": (Killall, "snapshot_directory", lambda _: ""),
            "configuration": (Rke2, "configuration", build_configuration),
            "setup": (ServerSetups, "on_node", lambda _: build_setup()),
            "identity": (Identity, "cluster_id", lambda _: "ca:1"),
            "reset run": (ClusterResets, "reset_run", lambda *_: build_reset_run()),
            "listed": (Snapshots, "on_node", lambda _: [test_snapshot.row()]),
            "file": (SnapshotFiles, "file_details", test_snapshot.file),
            "free bytes": (SnapshotFiles, "free_bytes", lambda *_: 10**9),
            "in /tmp": (SnapshotFiles, "leftovers_in_tmp", lambda *_: ()),
            "permissions": (SnapshotFiles, "permissions", _build_private_permissions),
            "all pods": (Pods, "via_kubectl", tuple),
            # The answers to these queries are findings.
            "encryption": (Encryption, "cluster_status", tuple),
            "vm snapshots": (Proxmox, "snapshots", tuple),
            "ports": (Ports, "for_node", lambda _: ()),
            "vip": (Vip, "status", tuple),
            "api": (Api, "readyz_through_vip", tuple),
            "pods": (ContainerRuntime, "pod_sandboxes", lambda _: ()),
        }
        for name, (observer, method, default) in queries.items():
            monkeypatch.setattr(observer, method, _FakeQuery(self, name, default))
        for module, checks in _FOREIGN_CHECKS.items():
            for check in checks:
                monkeypatch.setattr(module, check, lambda findings, *_: findings)
        health = _FakeQuery(self, "health", tuple)
        new_key = _FakeQuery(self, "new key", tuple)
        monkeypatch.setattr(restore, "check_control_plane_health", lambda *_: health())
        monkeypatch.setattr(restore, "check_runtime_matches_api", lambda _, findings, __: findings)
        monkeypatch.setattr(preflight, "check_encryption_unchanged", lambda *_: new_key())


def _build_private_permissions(host, directory, name):
    path = f"{directory}/{name}"
    return test_snapshot.CopyPermissions(host, path, test_snapshot.DIRECTORY, test_snapshot.COPY)
