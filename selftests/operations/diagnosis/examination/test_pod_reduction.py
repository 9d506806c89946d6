"""The reduction of pods' logs, of messages and of a running unit's journal."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import yaml

from rke2_acceptance.cluster.queries.known_causes import Log, Topic, list_causes
from rke2_acceptance.cluster.queries.kube.pod_model import StateDetails
from rke2_acceptance.components.nodes.journal import LogEntry
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import (
    drop_lines_long_before_exit,
    drop_old_lines,
    reduce_messages,
    reduce_pod_log,
    reduce_topic,
)
from rke2_acceptance.operations.diagnosis.examination.reduction import Strength, measure_recovery
from selftests.operations.diagnosis.examination.test_reduction import (
    EXITED,
    STARTED,
    STARTING,
    UNKNOWN_EXIT,
    klog,
    logrus,
)

CAUSES = {cause.name: cause for cause in list_causes() if Log.POD in cause.logs}
MESSAGES = yaml.safe_load(Path(__file__).with_name("running_messages.yaml").read_text())
ROUTINE = logrus("info", "synced")


@pytest.mark.parametrize("name", CAUSES)
def test_each_cause_is_found_in_a_log_and_in_a_message(name):
    message = MESSAGES[name]
    expected = CAUSES[name] if Log.MESSAGE in CAUSES[name].logs else None
    assert reduce_messages([message, "Error: ImagePullBackOff"])[0].cause is expected
    assert reduce_pod_log([ROUTINE, message], has_exited=True)[0].cause is CAUSES[name]


@pytest.mark.parametrize(
    ("text", "name"),
    [
        (
            'FailedMount: MountVolume.SetUp failed for volume "a" : secret "a" not found',
            "reference-missing",
        ),
        ("Error: UPGRADE FAILED: a/templates/b.yaml:2:4\n  executing:\n    odd", "helm-values"),
        ('level=fatal msg="found no writeable directory, exiting"', "cni-directory-denied"),
        (
            "cp: cannot create regular file '/hostbin/cilium-mount': Permission denied",
            "cni-directory-denied",
        ),
        ("Unable to initialize S3 client: The request signature we calculated does", "s3-denied"),
        ('Failed to pull image "r.example/multus:1": unauthorized', None),
    ],
)
def test_other_wordings_get_the_right_cause(text, name):
    best = reduce_pod_log(text.splitlines(), has_exited=True)[0]
    assert best.cause is CAUSES.get(name)
    assert text.split()[-1].strip('"') in best.quote


@pytest.mark.parametrize(
    "error", ["permission denied", "operation not permitted", "exec format error"]
)
def test_the_host_is_not_blamed_for_the_programs_of_a_probe_or_a_hook(error):
    for source in ("Unhealthy: Liveness probe failed", "FailedPostStartHook"):
        assert reduce_messages([f"{source}: fork/exec /app/check: {error}"])[0].cause is None
    assert reduce_messages([f"Unhealthy: Liveness probe errored: fork/exec /runc: {error}"])[
        0
    ].cause


@pytest.mark.parametrize(
    "log",
    [
        "Error: no repositories configured\n+ helm install\nError: odd\n+ exit",
        "+ helm install\nError: 1 error occurred:\n\t* odd\n\n+ exit",
        "2027-01-15 08:00:00.000 [ERROR][9] startup/startup.go 1: odd\nCalico node failed to start",
        "2027-01-15T08:00:00Z\tERROR\tsetup\todd",
        "2027-01-15T08:00:00Z ERR odd",
        "time=2027-01-15T08:00:00Z level=ERROR msg=odd",
        '{"level":"error","message":"odd"}',
        '{"msg":"it ends","err":"odd"}',
        "Error: exit status 1\nnginx: [emerg] odd\nnginx: configuration file /a test failed",
        "panic: odd\n\ngoroutine 1 [running]:\nmain.failed(0x1)\n\t/error.go:1",
        "Traceback (most recent call last):\n  File a\nValueError: odd",
        "plugin/cache: odd",
        klog("error creating client: failed: odd"),
    ],
)
def test_an_unknown_exit_is_quoted_in_each_format(log):
    best = reduce_pod_log(log.splitlines(), has_exited=True)[0]
    assert (best.cause, best.strength) == (None, Strength.EXIT)
    assert best.quote.endswith("odd")


@pytest.mark.parametrize(
    "log",
    [
        "+ helm install --set error=private",
        "++ echo 'a\nError: private\nb'\n+ exit",
        "Error: it failed:\n+ echo private",
        "+ cat values.yaml\nonError: fail private",
        '192.0.2.1 - - [15/Jan/2027:08:00:00 +0000] "GET /private/error HTTP/1.1" 500 0',
        "2027/01/15 08:00:00 [error] 1#1: *1 private failed, client: 192.0.2.1, server: a",
        '{"level":"error","msg":"private","RequestPath":"/a"}',
        '[ERROR] 10.42.0.1:5 - 1 "A IN private. udp 5 false 512" SERVFAIL',
        "[ERROR] plugin/errors: 2 private.example. A: odd",
        'Error: cannot patch "a": patch: Invalid value: "{"data":{"a":"private"}}": odd',
        "Error: error found in #10 byte of ...|private|...",
        "warning: cannot overwrite table with non table for a (map[a:private])",
        "Error: wrong type for value; got map[a:private]",
        'Error: a is invalid: Invalid value: map[string]string{"a":"private"}: odd',
        "Error: login failed with password=private",
    ],
)
def test_traces_requests_and_values_are_not_quoted(log):
    assert "private" not in str(reduce_pod_log(log.splitlines(), has_exited=True))


@pytest.mark.parametrize(
    "message",
    [
        'Warning: would violate PodSecurity "restricted:latest"',
        'Get "https://10.43.0.1:443/api?timeout=32s": odd',
        'failed calling webhook "a": Post "https://a.svc:443/?timeout=10s": odd',
        "dial tcp 10.43.0.15:443: i/o timeout",
        'Failed to pull image "a": input/output error',
    ],
)
def test_a_message_that_only_resembles_a_known_cause_is_quoted_without_one(message):
    assert reduce_messages([message])[0].cause is None


@pytest.mark.parametrize("has_exited", [True, False])
def test_an_error_after_which_the_pod_worked_on_is_only_a_hint(has_exited):
    log = [f"Error: {MESSAGES['permission-missing']}", *[ROUTINE] * 100]
    (line,) = reduce_pod_log(log, has_exited=has_exited)
    assert (line.cause, line.strength) == (None, Strength.HINT)


def test_a_registry_that_answers_without_tls_is_not_called_unreachable():
    error = "failed to do request: tls: first record does not look like a TLS handshake"
    (line,) = reduce_messages([f'Failed to pull image "a": {error}'])
    assert line.cause is CAUSES["registry-http"]


def test_an_object_that_the_api_refuses_points_to_the_charts_values():
    error = 'Error: UPGRADE FAILED: Service "a" is invalid: spec.clusterIPs[0]: Invalid value: "b"'
    assert reduce_pod_log([error], has_exited=True)[0].cause is CAUSES["helm-values"]


def test_a_helm_jobs_progress_is_no_error():
    message = ["Uninstalling failed helm chart", "Installing helm chart"]
    assert reduce_pod_log(message, has_exited=True) == []


def test_a_specific_message_comes_before_a_later_timeout():
    messages = ["odd", "Unable to mount volumes: timed out waiting for the condition", ""]
    assert messages[-reduce_messages(messages)[0].lines_from_end] == "odd"


def test_only_the_last_attempt_at_a_snapshot_is_quoted():
    saving = logrus("info", "Saving etcd snapshot to /a")
    failed = [LogEntry(0, text) for text in (saving, klog("snapshot: odd"), klog("unrelated"))]
    assert [line.quote for line in reduce_topic(failed, Topic.SNAPSHOTS)] == ["snapshot: odd"]
    assert reduce_topic([*failed, LogEntry(3600, saving)], Topic.SNAPSHOTS) == []


def test_the_last_exit_of_a_unit_that_runs_again_is_quoted():
    journal = [LogEntry(0, text) for text in (STARTED, UNKNOWN_EXIT, EXITED, STARTING, STARTED)]
    (line,) = reduce_topic(journal, Topic.RESTARTS)
    assert journal[-line.lines_from_end].text == UNKNOWN_EXIT
    assert reduce_topic(journal[-2:], Topic.RESTARTS) == []


@pytest.mark.parametrize(
    ("had_started", "uptime", "has_ended"),
    [(False, 30, True), (True, 30, False), (True, 900, False), (True, 1300, True)],
)
def test_a_loop_has_ended_once_a_run_gets_further_than_the_last(had_started, uptime, has_ended):
    failed = [(0, STARTING), *[(20, STARTED)] * had_started, (600, UNKNOWN_EXIT), (600, EXITED)]
    journal = [LogEntry(*entry) for entry in (*failed, (605, STARTING), (625, STARTED))]
    assert measure_recovery(journal, 605 + uptime) == (uptime if has_ended else None)


@pytest.mark.parametrize(
    ("text", "is_quoted"),
    [
        ("mkdir: cannot create directory '/host/a': File exists", True),
        ("curl: (22) The requested URL returned error: 404", True),
        ("description: cannot be changed", False),
    ],
)
def test_a_traced_script_ends_with_the_error_of_its_last_command(text, is_quoted):
    assert bool(reduce_pod_log(["+ run", text], has_exited=True)) is is_quoted


@pytest.mark.parametrize(
    ("reason", "name"),
    [
        ("1 Insufficient memory", "nodes-are-full"),
        ("1 node(s) were unschedulable", "nodes-are-cordoned"),
        ("1 node(s) didn't match pod anti-affinity rules", "pod-placement-rules"),
        ("1 node(s) didn't have free ports for the requested pod ports", "host-port-taken"),
        ("1 node(s) had untolerated taint(s)", "node-selector-unmatched"),
        ("1 node(s) had volume node affinity conflict", None),
    ],
)
def test_the_schedulers_reason_for_the_selected_nodes_is_the_cause(reason, name):
    others = "2 node(s) didn't match Pod's node affinity/selector"
    (line,) = reduce_messages([f"0/3 nodes are available: {reason}, {others}."])
    assert (line.cause and line.cause.name) == name


NO_API = "Unable to contact k8s api-server: dial tcp 10.68.0.1:443: connect: connection refused"
NO_PERMISSION = MESSAGES["permission-missing"]
NO_DEVICE = "Failed to initialize datapath: setting up device: invalid argument"


@pytest.mark.parametrize("has_exited", [True, False])
@pytest.mark.parametrize(
    ("known", "later", "minutes", "is_outdated"),
    [
        (NO_API, NO_DEVICE, [1, 2], True),
        (NO_API, NO_DEVICE, [1], False),
        (NO_PERMISSION, NO_DEVICE, [30], True),
        (NO_PERMISSION, NO_DEVICE, [1, 2], False),
        (NO_PERMISSION, "Failed to sync: context deadline exceeded", [30, 31], False),
        (NO_API, "Failed to sync: dial tcp 192.0.2.1:80: i/o timeout", [1, 2], False),
    ],
)
def test_a_known_error_that_is_over_is_no_cause(known, later, minutes, is_outdated, has_exited):
    log = [klog(known), *(klog(later, f"E0115 08:{minute:02}:00") for minute in minutes)]
    lines = reduce_pod_log(log, has_exited=has_exited)
    if is_outdated:
        assert lines[0].quote == later
    assert any(line.cause for line in lines) is not is_outdated


NIL_POINTER = "panic: runtime error: invalid memory address or nil pointer dereference"


@pytest.mark.parametrize(
    ("written", "last_line", "run_hours", "is_kept"),
    [
        ("E0115 01:00:00", NIL_POINTER, 20, False),
        ("E0115 01:00:00", klog("Signal received", "I0115 08:00:00"), 20, False),
        ("E0115 07:30:00", NIL_POINTER, 20, True),
        # In these two logs, the container has another time zone than its status.
        ("E0115 01:00:00", NIL_POINTER, 0.1, True),
        ("E0115 01:00:00", klog(NO_DEVICE, "F0115 01:00:01"), 20, True),
    ],
)
def test_an_error_long_before_an_exit_is_dropped(written, last_line, run_hours, is_kept):
    finished_at = datetime(2027, 1, 15, 8, tzinfo=UTC)
    started_at = finished_at - timedelta(hours=run_hours)
    end = StateDetails(started_at=started_at, finished_at=finished_at)
    log = [klog(NO_PERMISSION, written), last_line]
    assert drop_lines_long_before_exit(log, end) == (log if is_kept else [last_line])


def test_a_line_from_the_previous_year_is_old():
    log = [klog(NO_PERMISSION, "E1231 08:00:00"), klog(NO_DEVICE, "E0101 08:00:00")]
    assert drop_old_lines(log) == log[1:]


@pytest.mark.parametrize("has_connected", [True, False])
def test_a_failed_connection_to_the_api_is_over_once_one_succeeds(has_connected):
    progress = logrus("info", "Connected to apiserver") if has_connected else ROUTINE
    log = [logrus("error", NO_API), progress, logrus("fatal", NO_DEVICE)]
    quotes = [line.quote for line in reduce_pod_log(log, has_exited=True)]
    assert quotes == ([NO_DEVICE] if has_connected else [NO_DEVICE, NO_API])


BURST = [klog(f"the {part} is jammed") for part in ("gearbox", "belt", "wheel", "axle")]


@pytest.mark.parametrize(
    ("log", "parts"),
    [
        (BURST, ["gearbox", "axle", "wheel"]),
        ([*BURST, logrus("fatal", "the engine stops")], ["engine", "gearbox", "axle"]),
        ([BURST[0], *[ROUTINE] * 3, *BURST[1:]], ["belt", "axle", "wheel"]),
        ([klog("the horn is jammed", "E0115 07:58:00"), *BURST], ["gearbox", "axle", "wheel"]),
    ],
)
def test_the_first_error_of_a_burst_is_quoted(log, parts):
    lines = reduce_pod_log(log, has_exited="engine" in parts)
    assert [line.quote.split()[1] for line in lines] == parts
