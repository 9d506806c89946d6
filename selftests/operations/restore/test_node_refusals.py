"""Each step of `node.sh` works when it is due, and refuses when one of its conditions is broken."""

import json
from dataclasses import replace

import pytest

from rke2_acceptance.operations.restore import scripts
from rke2_acceptance.operations.restore.state import NodeSettings, NodeState
from selftests.operations.restore.test_node_script import PASSWORD, REFUSED, SNAPSHOT, Server

# The last assignment of a setting counts, and `set_value` adds one above the steps.
PRELUDE = r"""
cd "$ROOT"
H=$ROOT/STATE_DIR/one
DB=data/server/db
KEPT=data/server/restore-one
set_value() { sed -i "/^export LC_ALL=C/i $1='$2'" "$H"/*.sh; }
program() { printf '#!/bin/sh\n%s\n' "$2" >"$1"; chmod +x "$1"; }
mkdir -p "$KEPT" data/bin UNIT_DIR/rke2-server.service.d config.yaml.d
cp snapshot "$KEPT"
echo one >STATE_DIR/current
echo 0 >"$H/round"
touch "$H/record" "$H/blocked" "$H/reset-signs" UNIT_DIR/rke2-server.service.d/91-rke2-restore.conf
program data/bin/kubectl true
set_value MACHINE "$(cat /etc/machine-id) $(uname -n)"
set_value PEER_ADDRESSES peer
"""
RUNC = r"""#!/bin/sh
cd "$ROOT/bundles"
if [ "$3" = list ]; then
    echo "ID PID STATUS BUNDLE CREATED OWNER"
    for id in *; do
        read -r status <"$id/status" && echo "$id   7   $status   $PWD/$id   today   root"
    done
    exit 0
fi
grep -qs running "$4/status" || exit 1
echo "$4 $5" >>"$ROOT/signals"
[ ! -e "$4/ignores-$5" ] || exit 0
[ ! -e "$ROOT/kubelet" ] || cp -r "$4" "new-$4"
echo stopped >"$4/status"
"""
STOPPED = "echo inactive >unit-state; touch $H/stopped"
STARTED = "mv $H/blocked $H/started"
AGENT = "set_value ROLE agent; rm $H/blocked UNIT_DIR/*/*; touch $H/enrolled"
ROLLBACK = "set_value VERSION v1.36.3+rke2r1"
SAVES = "program bin/rke2 'echo data >\"$4/server/db/snapshots/$6-node\"'"
RESET = (
    "touch $H/reset; echo 0 >$H/reset-status; "
    "echo '\"restored snapshot\" restart without --cluster-reset flag now' >$H/reset.log"
)
FAILED_RESET = (
    f"{STOPPED}; touch $H/reset; mv $DB/etcd $DB/etcd-before-one; mkdir $DB/etcd $DB/etcd-old-17"
)
PEER = (
    f"{STOPPED}; set_value ROLE peer; touch $H/set-aside; rm -r $DB/etcd; "
    "echo https >config.yaml.d/zzz-restore-server.yaml"
)
REFUSED_FOR_PEER = (
    """echo '{"database_indexes":{"first":7}}' >$H/shared.json; touch port-is-open; """
    "! sh $H/*.sh reset 2>/dev/null; rm port-is-open"
)
NOT_CURRENT = {"echo two >STATE_DIR/current": "not the current one"}
CLOSED = {"touch $H/closed": "is over"}
CANCELLED = {"touch $H/cancelled": "was abandoned"}
HAS_RESET = {"touch $H/reset": "the reset has begun"}
RUNS = {"echo active >unit-state": "not stopped"}
NOT_STARTED = {"rm $H/started": "has not been started"}
RESET_RUNS = {"echo 'rke2-reset-two loaded active running x' >reset-units": "a reset is running"}
BY_HAND = {"mkdir $DB/etcd-old-17": "reset by hand"}
OTHER_VERSION = {"set_value VERSION v1.30.0+rke2r1": "is not installed"}
NO_DATABASE = {"rm -r $DB/etcd": "would found an empty cluster"}
TWO_DATABASES = {"mkdir $DB/etcd-before-one": "both"}
NO_SNAPSHOT = {"program bin/rke2 true": "saved no snapshot"}


def repeated(marker):
    return {f"touch $H/{marker}": "done already"}


def list_member(node):
    """Return the command that makes etcd list a member of this node."""
    return f"""program bin/curl "echo '[{{\\"name\\":\\"{node}-0123abcd\\"}}]'" """


def report_proxy(status):
    """Return the command that makes the API report this status for the pod of kube-proxy."""
    return (
        f'program data/bin/kubectl "echo kube-system/kube-proxy-$(basename $H/*.sh .sh) {status}"'
    )


# Each row has a step, the state in which it is due, and the refusal for each change to that state.
STEPS = [
    (
        "guard",
        "",
        NOT_CURRENT
        | RESET_RUNS
        | {
            STARTED: "past this step",
            "touch $H/cancelled": "past this step",
            "program bin/systemctl true": "guard is missing",
            "set_value MACHINE another": "this host is not",
            "sed -i s/^step_guard/step_other/ $H/*.sh": "there is no step",
        },
    ),
    (
        "enroll",
        AGENT,
        NOT_CURRENT
        | {"set_value ROLE peer": "needs the start guard", ROLLBACK: "needs the start guard"},
    ),
    ("may-start", STARTED, NOT_CURRENT | NOT_STARTED | NO_DATABASE | OTHER_VERSION),
    ("save-snapshot", SAVES, HAS_RESET | repeated("snapshot-failed") | NO_SNAPSHOT),
    (
        "save-database",
        STOPPED,
        HAS_RESET | RUNS | {"rm $H/stopped": "not stopped", "echo 2379 >listeners": "not stopped"},
    ),
    (
        "upload <snapshot",
        "",
        HAS_RESET
        | repeated("uploaded")
        | {
            "echo more >>snapshot": "not the verified snapshot",
            "ln -s /dev/full $KEPT/snapshot.part": "could not be written",
        },
    ),
    (
        "set-server",
        "",
        NOT_CURRENT
        | CLOSED
        | CANCELLED
        | HAS_RESET
        | {STARTED: "started again", "rm UNIT_DIR/*/*": "guard is missing"},
    ),
    (
        "set-token <token",
        "",
        HAS_RESET | repeated("token-set") | {"echo x >token": "not the token"},
    ),
    (
        "stop",
        "",
        HAS_RESET
        | BY_HAND
        | {
            STOPPED: "done already",
            "echo 2379 >listeners": "could not be identified",
            "program data/bin/runc false": "could not be identified",
        },
    ),
    (
        "stop-all",
        ROLLBACK,
        HAS_RESET
        | {
            "set_value VERSION ''": "leaves the other pods",
            "echo /dev/rbd0 /mnt >MOUNTS_FILE": "a volume is mounted",
            "echo /dev/sdb $ROOT/$DB >MOUNTS_FILE": "could remove a mount",
            "program bin/rke2-killall.sh 'rm -r $RKE2_DATA_DIR/server/db'": "removed the database",
            "echo 2379 >listeners": "still listens",
        },
    ),
    ("set-aside", STOPPED, HAS_RESET | repeated("set-aside") | RUNS | BY_HAND | TWO_DATABASES),
    (
        "reset",
        STOPPED,
        HAS_RESET
        | RUNS
        | RESET_RUNS
        | BY_HAND
        | OTHER_VERSION
        | {
            "touch $DB/reset-flag": "reset by hand",
            "set_value ROLE peer": "another server",
            "touch port-is-open": "etcd runs on peer",
            REFUSED_FOR_PEER: "another server has run",
            """echo '{"may_lose_writes":true}' >$H/shared.json""": "a lost server has run",
            "echo more >>$KEPT/snapshot": "not the verified snapshot",
        },
    ),
    (
        "run-reset",
        "touch $H/reset",
        CANCELLED | {"rm $H/reset": "only the step", "mkdir $H/reset-ran": "has run already"},
    ),
    ("set-aside-files token", PEER, HAS_RESET | {"rm $H/set-aside": "has not been set aside"}),
    (
        "start",
        RESET,
        CANCELLED
        | RESET_RUNS
        | NO_DATABASE
        | {"echo 1 >$H/reset-status": "not succeeded", "echo >$H/reset.log": "not succeeded"},
    ),
    ("start after-failure", RESET, {"echo >$H/reset.log": "nothing was restored"}),
    (
        "start",
        PEER,
        RUNS
        | {
            "mkdir $DB/etcd": "still in place",
            "rm $H/set-aside": "still in place",
            "rm config.yaml.d/*": "empty cluster",
        },
    ),
    (
        "start-again",
        f"{STOPPED}; {STARTED}",
        CLOSED | NO_DATABASE | {"echo active >unit-state": "is running"},
    ),
    (
        "restart vip/9345",
        f"{AGENT}; touch port-is-open",
        CLOSED
        | repeated("started")
        | {"rm $H/enrolled": "not an agent", "rm port-is-open": "does not answer"},
    ),
    (
        "refresh",
        f"{STARTED}; touch kubelet",
        NOT_STARTED
        | repeated("refreshed")
        | {
            "echo activating >unit-state": "no kubelet",
            "program data/bin/runc true": "lists no container",
            "touch bundles/proxy/ignores-TERM bundles/proxy/ignores-KILL": "survived SIGKILL",
            "rm kubelet": "not Ready after 180 s: kube-system/kube-proxy-",
            "program data/bin/kubectl false": "not Ready",
            report_proxy("True containerd://proxy"): "not Ready",
            report_proxy("False containerd://new-proxy"): "not Ready",
        },
    ),
    ("refresh", f"{STARTED}; touch kubelet; {report_proxy('True containerd://new-proxy')}", {}),
    ("expire-refresh 1", STARTED, NOT_STARTED | {"echo 2 >$H/round": "done already"}),
    (
        "restart-again 1 vip/9345",
        f"{AGENT}; touch port-is-open $H/started $H/closed",
        NOT_CURRENT
        | NOT_STARTED
        | {
            "echo 1 >$H/round": "done already",
            "set_value ROLE peer": "not an agent",
            "rm port-is-open": "does not answer",
        },
    ),
    ("admit", "", HAS_RESET | dict.fromkeys(("rm -r $DB/etcd", "touch $H/stopping"), "by itself")),
    ("hold-plan servers", STARTED, NOT_STARTED | CLOSED),
    ("readmit a", STARTED, NOT_STARTED | repeated("readmitted-a")),
    (
        "delete-node a",
        f"{STARTED}; {list_member('a-b')}",
        NOT_STARTED | repeated("deleted-a") | {list_member("a"): "etcd lists a member"},
    ),
    ("stop empty", "rm -r $DB/etcd", {"mkdir -p $DB/etcd/member/wal": "joined etcd meanwhile"}),
    (
        "keep-cluster voter",
        f"{STARTED}; touch port-is-open",
        NOT_CURRENT
        | NO_DATABASE
        | repeated("kept-cluster")
        | {"rm port-is-open": "does not answer"},
    ),
    ("new-snapshot", f"{STARTED}; {SAVES}", NOT_STARTED | repeated("new-snapshot") | NO_SNAPSHOT),
    ("finish", STARTED, CLOSED | NOT_STARTED | {"rm -r $DB/etcd": "has not joined"}),
    (
        "discard-reset",
        FAILED_RESET,
        CLOSED
        | RUNS
        | RESET_RUNS
        | {
            "rm $H/reset": "no reset to take back",
            STARTED: "no way back",
            "mkdir -p $DB/etcd/member/wal": "no way back",
            "echo '\"restored snapshot\"' >$H/reset.log": "no way back",
            "mkdir -p $DB/etcd/member/wal; echo 0 >$H/reset-status": "no way back",
            "mkdir -p $DB/etcd/member/wal; echo 1 | tee $H/reset-status >$DB/reset-flag": "no way",
            "touch $DB/reset-flag": "left reset-flag",
            "mkdir $DB/etcd-old-17/member": "left etcd-old-17",
        },
    ),
    ("cancel", "", CLOSED | HAS_RESET | {STARTED: "no way back"}),
    (
        "undo",
        ROLLBACK,
        HAS_RESET
        | BY_HAND
        | TWO_DATABASES
        | NO_DATABASE
        | {"echo v1.37.0+rke2r1 >$H/version-before": "is not installed"},
    ),
]


class GuardedServer(Server):
    """A server whose script and guard are in place, and which has a stand-in for runc."""

    def __init__(self, root, shell):
        super().__init__(root, shell)
        settings = NodeSettings(config_file=f"{root}/config.yaml")
        state = replace(NodeState(self.node), paths=self.paths, settings=settings)
        text = scripts.build_node_script(self.cluster, self.attempt, state)
        (root / "STATE_DIR/one").mkdir(parents=True)
        # The stand-ins never change their answers, so there is nothing to wait for.
        shortened = text.replace("+$1 seconds", "+0 seconds")
        (root / f"STATE_DIR/one/{self.node.name}.sh").write_text(shortened)
        (root / "snapshot").write_bytes(SNAPSHOT)
        (root / "token").write_text(PASSWORD)
        (root / "data/bin").mkdir()
        (root / "data/bin/runc").write_text(RUNC)
        (root / "data/bin/runc").chmod(0o755)
        self.add_container("proxy", "kube-system/kube-proxy-NODE")
        self.add_container("proxy-pause", "kube-system/kube-proxy-NODE", "sandbox")

    def add_container(self, name, pod, kind="container"):
        namespace, pod_name = pod.replace("NODE", self.node.name).split("/")
        values = {"container-type": kind, "sandbox-name": pod_name, "sandbox-namespace": namespace}
        config = {
            "process": {"env": ['QUOTED="io.kubernetes.cri.sandbox-namespace":"kube-system"']},
            "annotations": {f"io.kubernetes.cri.{key}": value for key, value in values.items()},
        }
        bundle = self.root / "bundles" / name
        bundle.mkdir(parents=True)
        (bundle / "config.json").write_text(json.dumps(config, separators=(",", ":")))
        (bundle / "status").write_text("running\n")

    def run(self, step, *changes):
        return self.shell("-ec", "\n".join([PRELUDE, *changes, f"sh $H/*.sh {step}"]))

    def list_signals(self):
        return (self.root / "signals").read_text().splitlines()


@pytest.fixture
def server(tmp_path, monkeypatch, request):
    for name in scripts.SYSTEM_PATHS:
        monkeypatch.setitem(scripts.SYSTEM_PATHS, name, str(tmp_path / name))
    return GuardedServer(tmp_path, getattr(request, "param", "/bin/sh"))


@pytest.mark.parametrize(
    ("step", "state"),
    [pytest.param(*row[:2], id=f"{number} {row[0]}") for number, row in enumerate(STEPS)],
)
def test_a_step_works_when_it_is_due(server, step, state):
    result = server.run(step, state)
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize(
    ("step", "state", "change", "reason"),
    [
        pytest.param(step, state, change, reason, id=f"{step} after {change}")
        for step, state, reasons in STEPS
        for change, reason in reasons.items()
    ],
)
def test_a_step_refuses(server, step, state, change, reason):
    result = server.run(step, state, change)
    assert result.returncode == REFUSED, result.stderr
    assert reason in result.stderr.decode()
    assert not list(server.root.rglob("*.part"))
    assert not (server.root / "rke2.log").exists()


def test_a_failed_reset_leaves_the_old_token_and_no_password_file_with_another(server):
    changes = (
        "touch $H/token-set; echo old >$KEPT/token; mkdir -p data/server/cred",
        "echo new | tee data/server/token >data/server/cred/passwd",
    )
    result = server.run("discard-reset && sh $H/*.sh undo", FAILED_RESET, *changes)
    assert result.returncode == 0, result.stderr
    directory = server.root / "data/server"
    assert (directory / "token").read_text() == "old\n"
    assert not (directory / "cred/passwd").exists()
    assert (directory / "db/etcd/member/wal").exists()


def test_a_failed_reset_leaves_a_wiped_server_none_of_the_keys_that_it_created(server):
    changes = ("touch $H/had-no-keys", "mkdir -p data/server/tls data/server/cred")
    result = server.run("discard-reset", FAILED_RESET, *changes)
    assert result.returncode == 0, result.stderr
    assert not (server.root / "data/server/tls").exists()
    assert not (server.root / "data/server/cred").exists()


@pytest.mark.parametrize("server", ["/bin/sh", "/bin/bash"], indirect=True)
def test_stop_ends_only_the_control_plane_and_etcd_last(server):
    server.add_container("a-etcd", "kube-system/etcd-NODE")
    server.add_container("a-pause", "kube-system/etcd-NODE", "sandbox")
    server.add_container("api", "kube-system/kube-apiserver-NODE")
    server.add_container("tenant", "shop/etcd-NODE")
    server.add_container("add-on", "kube-system/etcd-0")
    changes = ("touch bundles/api/ignores-TERM", "echo failed >unit-state")
    assert (
        server.run("stop", *changes, "program bin/rke2-killall.sh 'touch killed'").returncode == 0
    )
    assert server.list_signals() == ["api TERM", "api KILL", "a-etcd TERM"]
    assert not (server.root / "killed").exists()


@pytest.mark.parametrize("server", ["/bin/sh", "/bin/bash"], indirect=True)
def test_refresh_restarts_the_platform_and_neither_tenants_nor_storage(server):
    platform = [
        "rke2-canal-a",
        "cilium-a",
        "rke2-coredns-rke2-coredns-a",
        "kube-vip-ds-a",
        "rke2-ingress-nginx-controller-a",
        "rke2-traefik-a",
    ]
    for name in [
        *platform,
        "etcd-NODE",
        "csi-rbdplugin-a",
        "cilium-envoy-a",
        "helm-install-rke2-canal-a",
    ]:
        server.add_container(name, f"kube-system/{name}")
    server.add_container("tenant", "shop/coredns-a")
    assert server.run("refresh", STARTED, "touch kubelet").returncode == 0
    assert server.list_signals() == [f"{name} TERM" for name in sorted([*platform, "proxy"])]


@pytest.mark.parametrize("server", ["/bin/sh", "/bin/bash"], indirect=True)
def test_refresh_records_the_parts_that_are_not_ready_or_were_left_out(server):
    def list_markers():
        patterns = ("unready-*", "postponed-*", "refreshed")
        here = server.root / "STATE_DIR/one"
        return [path.name for pattern in patterns for path in here.glob(pattern)]

    server.add_container("dns", "kube-system/rke2-coredns-rke2-coredns-a")
    server.add_container("dns-pause", "kube-system/rke2-coredns-rke2-coredns-a", "sandbox")
    unready = report_proxy("False containerd://new-proxy")
    assert server.run("refresh coredns", STARTED, "touch kubelet", unready).returncode == REFUSED
    assert list_markers() == ["unready-kube-proxy", "postponed-coredns"]
    assert server.run("refresh coredns").returncode == 0
    assert list_markers() == ["postponed-coredns"]
    assert not any(line.startswith("dns") for line in server.list_signals())
    assert server.run("refresh", "rm -r bundles/proxy").returncode == 0
    assert list_markers() == ["refreshed"]
    assert "dns TERM" in server.list_signals()
    assert server.run("expire-refresh 1").returncode == 0
    assert list_markers() == []


def test_refresh_does_not_wait_for_a_pod_that_the_restore_has_removed(server):
    assert server.run("refresh", STARTED, "rm -r bundles/proxy-pause").returncode == 0


def test_the_reset_says_that_it_has_only_begun(server):
    assert b"reset has begun" in server.run("reset", STOPPED).stderr


@pytest.mark.parametrize(
    ("change", "is_empty"),
    [("true", False), ("rm data/bin/runc; touch shim-runs", False), ("rm -r bundles/*", True)],
)
def test_only_a_server_without_any_container_needs_no_refresh(server, change, is_empty):
    assert server.run("stop", change).returncode == 0
    assert (server.root / "STATE_DIR/one/no-containers").exists() is is_empty
