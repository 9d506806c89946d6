"""The reduction of logs to their decisive lines, and the reader that feeds it."""

import json
import os
import subprocess

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.known_causes import Log, load_known_lines
from rke2_acceptance.components.nodes.journal import LogEntry
from rke2_acceptance.operations.diagnosis.examination.log_reader import (
    MAX_FILE_BYTES,
    build_log_requests,
    parse_log,
)
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import reduce_pod_log
from rke2_acceptance.operations.diagnosis.examination.reduction import (
    MAX_QUOTE_LENGTH,
    Strength,
    find_decisive_lines,
)
from selftests.operations.health.harness import load_example

NOW = 1_800_000_000
NODE_LOGS = [log for log in Log if log not in {Log.POD, Log.MESSAGE}]
CAUSES = load_known_lines().causes


def logrus(level, message):
    return f"level={level} msg={json.dumps(message)}"


def klog(message, prefix="E0115 08:00:00"):
    return f"{prefix}.000000     285 run.go:74] {message}"


def zap(level, message, error=""):
    return json.dumps({"level": level, "msg": message, "error": error})


def reduce(*, has_started=False, **logs):
    """Reduce logs in which a number gives the age in seconds of the lines that follow it."""
    dated = {}
    for name, items in logs.items():
        age = 1
        entries = dated[Log[name.upper()]] = []
        for item in items:
            if isinstance(item, int):
                age = item
            else:
                entries.append(LogEntry(NOW - age, item))
    return find_decisive_lines(dated, NOW, has_started=has_started)


STARTING = "Starting Rancher Kubernetes Engine v2 (server)..."
STARTED = "Started rke2-server.service - Rancher Kubernetes Engine v2 (server)."
STOPPING = "Stopping Rancher Kubernetes Engine v2 (server)..."
EXITED = "rke2-server.service: Main process exited, code=exited, status=1/FAILURE"
CLOUD_SETUP = "+ /usr/bin/systemctl is-enabled --quiet nm-cloud-setup.service"
WAITING = logrus("info", "Failed to test data store connection: context deadline exceeded")
BAD_TOKEN = logrus("fatal", "bootstrap data already found and encrypted with different token")
NO_SUPERVISOR = logrus("error", "failed to get CA certs: read: connection reset by peer")
UNKNOWN_EXIT = logrus("fatal", "the flux capacitor is empty")
BAD_FLAG = klog('"command failed" err="unknown flag: --old"')
NO_CNI = klog('"Container runtime network not ready" networkReady="cni plugin not initialized"')
NO_MEMORY = klog("no set of running pods found to reclaim resources: [(res: memory, q: 1), ]")
DAMAGED = zap("fatal", "discovery failed", "walpb: crc mismatch")
NO_ETCD = klog("Error creating leases: context deadline exceeded", "F0115 08:00:00")
ELECTION = zap("info", "a1 [logterm: 2, index: 9] sent MsgPreVote request to b2 at term 2")
NO_CRI = logrus("warning", "failed to create CRI service: failed to find snapshotter")
WAL_IN_USE = zap("warn", "failed to lock file", "fileutil: file already locked")
PANIC = "panic: runtime error: slice bounds out of range [:8] with capacity 5"


@pytest.mark.parametrize(
    ("cause", "logs"),
    [
        ("token-of-datastore", {"journal": [6, STARTING, BAD_TOKEN, EXITED, 1, STARTING]}),
        ("token-of-datastore", {"journal": [90_000, STARTING, BAD_TOKEN, EXITED]}),
        (
            "flag",
            {"journal": [logrus("error", "Kubelet exited: exit status 1")], "kubelet": [BAD_FLAG]},
        ),
        ("flag", {"api_server": [290, "Error: unknown flag: --old", "  --x  error if invalid"]}),
        ("etcd-damaged", {"journal": [WAITING], "etcd": [DAMAGED], "api_server": [NO_ETCD]}),
        (
            "etcd-wal-locked",
            {"etcd": [zap("fatal", "failed to open WAL", "fileutil: file already locked")]},
        ),
        ("etcd-no-leader", {"etcd": [WAL_IN_USE, ELECTION, WAL_IN_USE]}),
        ("etcd-panic-on-opening", {"etcd": [PANIC, "go.etcd.io/bbolt.(*DB).Open()"]}),
        ("containerd-damaged", {"containerd": ["panic: invalid freelist page: 3"]}),
        ("node-password", {"journal": [logrus("info", "Waiting: Node password rejected")]}),
        ("memory-too-small", {"kubelet": [4000, NO_MEMORY, 1, NO_CNI]}),
        ("flag", {"etcd": ["flag provided but not defined: -old"]}),
        ("etcd-no-leader", {"etcd": [zap("info", "a1 elected leader b2"), ELECTION]}),
        ("cri-plugin", {"containerd": [NO_CRI, logrus("info", "containerd successfully booted")]}),
        ("cni-not-ready", {"kubelet": [NO_CNI], "has_started": True}),
        (
            "swap",
            {
                "kubelet": [
                    klog('"command failed" err=<'),
                    "\trunning with swap on is not supported",
                ]
            },
        ),
        ("inotify-limit", {"kubelet": [klog("inotify_add_watch /sys: no space left on device")]}),
        ("cloud-setup", {"journal": [CLOUD_SETUP, "rke2-server.service: Control process exited"]}),
        (
            "etcd-slow-disk",
            {
                "journal": [logrus("fatal", "leaderelection lost for rke2")],
                "etcd": [zap("warn", "slow fdatasync")],
            },
        ),
    ],
)
def test_a_known_cause_comes_first(cause, logs):
    assert reduce(**logs)[0].cause is CAUSES[cause]


PULL = 'failed to pull image "registry.example/rancher/{}:1": {}'
TIMEOUT = "context deadline exceeded"
UNTRUSTED = "x509: certificate signed by unknown authority"
NO_PEERS = zap("fatal", "discovery failed", "cannot fetch cluster info from peer urls")
CLOSING = [zap("info", f"closing {part}") for part in ("peers", "clients", "metrics", "server")]


def ask_peer(error):
    request = f'Get "https://192.0.2.11:2380/members": {error}'
    return [zap("warn", "failed to get cluster response", request), *CLOSING, NO_PEERS]


@pytest.mark.parametrize(
    ("cause", "logs"),
    [
        ("etcd-through-proxy", {"etcd": ask_peer("Forbidden")}),
        ("etcd-through-proxy", {"etcd": ask_peer("Service Unavailable")}),
        ("etcd-peers-not-found", {"etcd": ask_peer("EOF")}),
        ("registry-certificate", {"kubelet": [klog(PULL.format("hardened-etcd", UNTRUSTED))]}),
        ("proxy-unreachable", {"kubelet": [klog(PULL.format("pause", "proxyconnect tcp: EOF"))]}),
        ("system-image", {"kubelet": [klog(PULL.format("pause", TIMEOUT))]}),
    ],
)
def test_a_wrapper_gives_way_to_its_known_reason(cause, logs):
    assert reduce(**logs)[0].cause is CAUSES[cause]


def test_a_wrapper_with_an_unknown_reason_is_quoted_without_a_cause():
    (line,) = reduce(kubelet=[klog(PULL.format("pause", "odd"))])
    assert line.cause is None


def test_an_etcd_that_does_not_answer_is_suspected_only_if_it_is_the_local_one():
    retry = zap("warn", "retrying of unary invoker failed", f"handshake failed: {TIMEOUT}")
    test = logrus("info", f"Failed to test data store connection: {TIMEOUT}")
    fatal = logrus("fatal", f"failed to reconcile with local datastore: {TIMEOUT}")
    for journal in ([retry, test], [fatal]):
        assert reduce(journal=journal)[0].cause is CAUSES["etcd-unresponsive"]
    assert not reduce(journal=[retry])


def test_a_peer_with_another_ca_is_recognized():
    line = zap("warn", "prober detected unhealthy status", UNTRUSTED)
    assert reduce(etcd=[line])[0].cause is CAUSES["etcd-peer-authority"]


def test_the_error_of_another_pod_is_not_the_cause_of_a_node():
    (line,) = reduce(kubelet=[klog(PULL.format("metrics-server", UNTRUSTED))])
    assert line.cause is None


@pytest.mark.parametrize(
    ("cause", "message"),
    [
        ("webhook-blocks-start", 'failed calling webhook "a.example": context deadline exceeded'),
        ("host-iptables-missing", 'exec: "iptables": executable file not found in $PATH'),
        ("flag", "flag provided but not defined: -old"),
    ],
)
def test_an_exit_is_looked_up_among_the_causes_of_a_running_cluster_too(cause, message):
    (line,) = reduce(journal=[logrus("fatal", message)])
    assert (line.cause, line.strength) == (CAUSES[cause], Strength.KNOWN_EXIT)


def test_the_last_error_before_a_wrapper_is_quoted_too():
    assert "an odd reason" in reduce(etcd=ask_peer("an odd reason"))[1].quote


def test_the_last_error_explains_an_exit_without_a_fatal_line():
    journal = [logrus("error", "an earlier error"), logrus("error", "the last error"), EXITED]
    best = reduce(journal=journal, etcd=[zap("warn", "slow fdatasync")])[0]
    assert (best.quote, best.strength) == ("the last error", Strength.EXIT)


def test_an_error_long_before_an_exit_does_not_explain_it():
    (line,) = reduce(journal=[60, logrus("error", "an earlier error"), 1, EXITED])
    assert line.strength is Strength.ERROR


@pytest.mark.parametrize("path", ["/proc", "fsmount:fscontext:proc"])
def test_selinux_is_recognized_with_old_and_current_runc(path):
    error = logrus("error", f"write {path}/self/attr/keycreate: invalid argument")
    assert reduce(containerd=[error])[0].cause is CAUSES["security-profile"]


WITHOUT_CAUSE = {
    "only waiting": {"journal": [CLOUD_SETUP, WAITING, WAITING], "kubelet": [NO_CNI, NO_CNI]},
    "before the last good start": {
        "journal": [30, BAD_TOKEN, EXITED, 20, STARTED, WAITING],
        "kubelet": [30, BAD_FLAG],
    },
    "a later attempt got further": {
        "journal": [200, STARTING, BAD_TOKEN, EXITED, 195, STARTING, 1, WAITING]
    },
    "the start went on": {"journal": [NO_SUPERVISOR, logrus("info", "containerd is now running")]},
    "etcd has started since": {"etcd": [DAMAGED, zap("info", "ready to serve client requests")]},
    "a WAL file that etcd still needs": {"etcd": [90, WAL_IN_USE, 30, WAL_IN_USE, 1, WAL_IN_USE]},
    "a finished election": {"etcd": [ELECTION, zap("info", "a1 elected leader b2")]},
    "a timeout without a target": {"journal": [logrus("error", "odd: context deadline exceeded")]},
    "a deleted Node is not a removed etcd member": {
        "journal": [klog("since node has been removed from the cluster", "I0115 08:00:00")]
    },
    "an old crash": {"etcd": [4000, DAMAGED], "journal": [4000, BAD_FLAG]},
    "a shutdown": {"journal": [STARTED, STOPPING, UNKNOWN_EXIT, EXITED]},
    "another node's error": {
        "journal": [logrus("error", "Sending HTTP 403 response: Node password rejected")]
    },
    "a workload's error": {"kubelet": [klog('err="no space left on device" pod="shop/db"')]},
    "one error on a running node": {"kubelet": [klog("something odd")], "has_started": True},
}


@pytest.mark.parametrize("case", WITHOUT_CAUSE)
def test_no_cause_is_invented(case):
    assert reduce(**WITHOUT_CAUSE[case]) == []


@pytest.mark.parametrize(
    ("journal", "strength", "text"),
    [
        ([BAD_TOKEN, EXITED, STARTING, UNKNOWN_EXIT, EXITED], Strength.EXIT, "capacitor"),
        ([NO_SUPERVISOR, *[WAITING] * 3, UNKNOWN_EXIT], Strength.EXIT, "capacitor"),
        (["FATA[2027-01-15T08:00:00.1+02:00] odd"], Strength.EXIT, "odd"),
        ([logrus("fatal", "failed to set sysctl")], Strength.EXIT, "sysctl"),
        ([klog("a: input/output error"), klog("odd")], Strength.ERROR, "input/output"),
        ([klog("mkdir /sys/fs/cgroup/a: no space left on device")], Strength.ERROR, "cgroup"),
        ([60, NO_SUPERVISOR, 1, UNKNOWN_EXIT], Strength.EXIT, "capacitor"),
        ([logrus("info", "Starting temporary etcd"), PANIC], Strength.EXIT, "slice bounds"),
        ([logrus("info", "server is not ready: odd"), WAITING], Strength.ERROR, "odd"),
        ([zap("warn", "retrying of unary invoker failed", "x509: odd")], Strength.ERROR, "odd"),
        ([logrus("fatal", "context deadline exceeded")], Strength.EFFECT, "deadline"),
    ],
)
def test_an_unknown_error_is_quoted_without_a_cause(journal, strength, text):
    best = reduce(journal=journal)[0]
    assert (best.cause, best.strength) == (None, strength)
    assert text in best.quote


def test_only_the_error_just_before_a_known_exit_is_quoted_with_it():
    lines = reduce(kubelet=[klog("unrelated"), klog("the detail"), BAD_FLAG])
    assert [line.quote for line in lines[1:]] == ["the detail"]


@pytest.mark.parametrize(
    ("cause", "message"),
    [
        ("kernel-access", "open /dev/kmsg: no such file or directory"),
        ("container-without-sandbox", "no PodsandBox found with Id 'a1'"),
        ("certificate-unreadable", "tls: failed to find any PEM data"),
        ("etcd-listen-urls", "temporary etcd: KeyFile and CertFile are not presented"),
        ("encryption-settings", "identity transformer tried to read encrypted data"),
        ("flag", "Invalid value odd for --cni flag: must be one of a,b"),
    ],
)
def test_a_fatal_line_is_given_its_cause(cause, message):
    assert reduce(journal=[logrus("fatal", message)])[0].cause is CAUSES[cause]


@pytest.mark.parametrize(
    "journal",
    [
        [klog("Failed to authenticate request from a client: certificate has expired")],
        [klog("Unable to reconcile with remote datastore: /v1-rke2/a: 401 Unauthorized")],
        [klog("no S3 client: certificate has expired")],
        [klog("can't open port 30080: address already in use")],
        [klog("Failed to find cpuset cgroup, you may need it")],
        [klog("a helper has failed: unknown flag: --old")],
        [klog("keyring: disk quota exceeded")],
        [klog("failed to get CA certs: [::1]:9345: connect: connection refused")],
        [logrus("info", "read the encryption provider config")],
        ["fatal error: fault", "[signal SIGBUS: bus error]"],
        [zap("info", "db file is flocked"), zap("info", "kvstore restored")],
        [klog("snapshotter cannot be enabled"), logrus("info", "containerd is now running")],
        [NO_SUPERVISOR, logrus("info", "etcd temporary data store connection OK")],
    ],
)
def test_a_line_that_only_resembles_a_known_cause_is_given_none(journal):
    assert not any(line.cause for line in reduce(journal=journal))


@pytest.mark.parametrize(
    "message",
    [
        "[-]poststarthook/a failed: not finished",
        "readyz check failed",
        'rejected by webhook "shop.example.com"',
        "Failed to unmarshal output for command: init",
        "rke2-server.service changed start -> failed",
        'MountVolume failed for pod "shop": hostPath type check failed',
    ],
)
def test_routine_errors_are_not_quoted(message):
    assert reduce(journal=[klog(message)]) == []


@pytest.mark.parametrize(
    ("text", "strength"),
    [
        ("rke2: a library was not found", Strength.ERROR),
        (klog("failed to list *v1.Secret: failed to decrypt"), Strength.ERROR),
        (klog('MountVolume failed for pod "etcd-a": hostPath type check failed'), Strength.ERROR),
        (klog("scheduler exited: odd"), Strength.EXIT),
        ('invalid value "odd" for flag -size', Strength.KNOWN_EXIT),
        (klog('Shutdown request received: "containerd exited: exit status 1"'), Strength.EFFECT),
    ],
)
def test_a_line_is_rated_by_its_text_too(text, strength):
    assert reduce(journal=[text])[0].strength is strength


def test_a_shutdown_request_explains_the_next_slow_attempt():
    shutdown = logrus("error", "Shutdown request received: odd")
    journal = [900, STARTING, 300, shutdown, EXITED, STARTING, 1, WAITING]
    assert reduce(journal=journal)[0].strength is Strength.EXIT


def test_an_earlier_exit_is_over_once_the_next_attempt_repeats_another_error():
    restart = [BAD_TOKEN, EXITED, STARTING, NO_SUPERVISOR, NO_SUPERVISOR]
    (line,) = reduce(journal=[STARTING, *restart])
    assert "CA certs" in line.quote
    for beginning in ([STARTING, NO_SUPERVISOR], []):
        assert "different token" in reduce(journal=[*beginning, *restart])[0].quote
    waiting = [STARTING, BAD_TOKEN, EXITED, STARTING, WAITING, WAITING]
    assert "different token" in reduce(journal=waiting)[0].quote


def test_a_commands_output_is_quoted_if_the_exit_has_only_its_status():
    output = [logrus("warning", "the gearbox is jammed"), logrus("warning", "+ clean up")]
    lines = reduce_pod_log([*output, logrus("fatal", "setup: exit status 2")], has_exited=True)
    assert [line.quote for line in lines] == ["setup: exit status 2", "the gearbox is jammed"]
    assert len(reduce_pod_log([*output, UNKNOWN_EXIT], has_exited=True)) == 1


def test_a_single_error_before_a_long_wait_is_quoted_only_as_a_last_resort():
    journal = [300, NO_SUPERVISOR, 1, WAITING]
    (line,) = reduce(journal=journal)
    assert (line.cause, line.strength) == (None, Strength.HINT)
    assert reduce(journal=journal, has_started=True) == []
    assert [line.quote for line in reduce(journal=journal, kubelet=[klog("odd")])] == ["odd"]


def test_a_repeated_error_that_has_stopped_is_over():
    assert reduce(journal=[300, NO_SUPERVISOR, NO_SUPERVISOR, 1, WAITING]) == []


def test_one_noisy_log_does_not_fill_the_card():
    lines = reduce(journal=[klog("one"), klog("two"), klog("three")], kubelet=[klog("odd")])
    assert [line.quote for line in lines] == ["three", "odd", "two"]


def test_an_error_of_etcds_pod_comes_before_those_of_other_pods():
    kubelet = [klog('odd pod="kube-system/etcd-a"'), klog('odd pod="kube-system/dns"')]
    assert "etcd-a" in reduce(kubelet=kubelet)[0].quote


def test_a_long_line_keeps_its_end():
    (line,) = reduce(journal=[logrus("fatal", f"{'0a' * 32} {'wrapped: ' * 900}the real reason")])
    assert line.quote.startswith("… wrapped")
    assert line.quote.endswith("the real reason")
    assert len(line.quote) == MAX_QUOTE_LENGTH


def test_the_kubelets_lines_are_dated_by_the_file_in_any_time_zone():
    text = "\n".join([klog("old", "E0115 07:00:00"), klog("new"), "no time"])
    entries = parse_log(Log.KUBELET, f"\0modified {NOW}\n{text}\n".encode())
    assert [NOW - entry.timestamp for entry in entries] == [3600, 0, 0]


def test_a_real_shell_reads_only_the_ends_of_the_two_newest_logs_of_a_gigabyte(tmp_path):
    directory = tmp_path / "kube-system_etcd-a_1" / "etcd"
    directory.mkdir(parents=True)
    for attempt in (8, 9, 10):
        with (directory / f"{attempt}.log").open("wb") as file:
            file.seek(1 << 30)
            file.write(f"half a secret\n2027-01-15T08:00:00Z stderr F try {attempt}\n".encode())
        os.utime(file.name, (NOW, NOW + attempt))
    cluster = load_example("single-server")
    command = build_log_requests(cluster, cluster.nodes[0])[Log.ETCD].command
    command = command.removeprefix("sudo -n ").replace("/var/log/pods", ".")
    output = subprocess.check_output(["sh", "-c", command], cwd=tmp_path)
    assert len(output) < 2 * MAX_FILE_BYTES + 100
    assert [entry.text for entry in parse_log(Log.ETCD, output)] == ["try 9", "try 10"]


_PREFIXES = [
    STARTING,
    STARTED,
    STOPPING,
    EXITED,
    BAD_FLAG,
    DAMAGED,
    PANIC,
    "E9999 99:99:99",
    "\t",
    "",
]
_LINES = st.builds(str.__add__, st.sampled_from(_PREFIXES), st.text(max_size=20))
_FORMS = st.one_of(
    _LINES,
    _LINES.map("2027-01-15T08:00:00Z stderr F {}".format),
    (_LINES | st.none() | st.integers() | st.lists(st.integers())).map(
        lambda message: json.dumps({"__REALTIME_TIMESTAMP": f"{NOW}000000", "MESSAGE": message})
    ),
)


@pytest.mark.thorough
@settings(max_examples=60, derandomize=True, deadline=None)
@given(st.lists(_FORMS.map(str.encode) | st.binary(max_size=20), max_size=12))
def test_any_output_gives_at_most_three_printable_lines(lines):
    output = b"\n".join([b"\0modified %d" % NOW, *lines])
    decisive = find_decisive_lines({log: parse_log(log, output) for log in NODE_LOGS}, NOW)
    assert len(decisive) <= 3
    assert all(line.quote.isprintable() for line in decisive)


@pytest.mark.parametrize("is_new_stage", [True, False])
def test_an_earlier_exit_is_dropped_once_a_start_gets_further(is_new_stage):
    stage = logrus("info", "containerd is now running")
    previous = [4000, STARTING, WAITING if is_new_stage else stage, 3100, BAD_TOKEN, EXITED]
    lines = reduce(journal=[*previous, 300, STARTING, stage, 5, WAITING], etcd=[PANIC])
    assert lines[0].log is (Log.ETCD if is_new_stage else Log.JOURNAL)
