"""If nothing better is found, a card quotes the failure that recurs most, and suspects nothing."""

import pytest

from rke2_acceptance.cluster.queries.known_causes import Log, Topic
from rke2_acceptance.components.nodes.journal import LogEntry
from rke2_acceptance.operations.diagnosis.examination.advice import Suspicion, interpret_line
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import reduce_topic
from rke2_acceptance.operations.diagnosis.examination.recurring import find_recurring_node_line
from rke2_acceptance.operations.diagnosis.examination.shared_reduction import (
    Focus,
    find_recurring_pod_line,
    find_recurring_shared_line,
)
from selftests.components.ceph.test_driver_captures import list_logs, strip_times
from selftests.operations.diagnosis.examination.test_reduction import NOW, klog, logrus

JAMMED = "Failed to turn the gearbox"
STUCK = "Unable to lift the lever"
WAITING = "Waiting for the gearbox"
BALANCER = 'Failed to renew: Get "https://127.0.0.1:6443/livez": net/http: TLS handshake timeout'
HARMLESS = "Failed to set sysctl"
TENANTS = Focus(["data"], tenant_namespaces=frozenset({"shop"}))


def info(*messages):
    return [klog(message, "I0115 08:00:00") for message in messages]


def list_quotes(lines):
    assert all(interpret_line(line) == Suspicion() for line in lines)
    return [line.quote for line in lines]


@pytest.mark.parametrize(
    ("texts", "quotes"),
    [
        (info(JAMMED, JAMMED), [JAMMED]),
        (info(JAMMED), []),
        (info("Serving", "Serving"), []),
        (info(HARMLESS, HARMLESS), []),
        (info(JAMMED, JAMMED, STUCK, STUCK, STUCK), [STUCK]),
        (info(JAMMED, STUCK, JAMMED, STUCK), [JAMMED]),
        (info(f"{JAMMED} 1", f"{JAMMED} 2"), [f"{JAMMED} 2"]),
        (info(WAITING, WAITING), [WAITING]),
        (info(WAITING, WAITING, WAITING, JAMMED, JAMMED), [JAMMED]),
        (info(JAMMED, JAMMED, "Caches are synced"), []),
        (info(JAMMED, JAMMED, *["Serving"] * 60), []),
        ([*info(JAMMED, JAMMED), klog("Serving", "I0115 08:11:00")], []),
        (info(*[f"{JAMMED} of shop/cart"] * 2), []),
        (["+ cat values.yaml", "note: waiting for Ada", "note: waiting for Ada"], []),
        (info(*[f"{JAMMED} with map[pin:1234]"] * 2), [f"{JAMMED} with …"]),
    ],
)
def test_the_failure_that_a_pod_repeats_most(texts, quotes):
    assert list_quotes(find_recurring_pod_line(texts, TENANTS)) == quotes


OWN = '"Retry failed" claim="data"'
OTHER = '"Retry failed" claim="other"'


@pytest.mark.parametrize(
    ("texts", "quotes"),
    [
        (info(OTHER, OTHER, JAMMED, JAMMED, JAMMED, OWN, OWN), [OWN]),
        (info(OTHER, OTHER), []),
        (info(OWN, OWN, 'succeeded claim="data"'), []),
        (info(OWN, OWN, 'succeeded claim="other"'), [OWN]),
        (info(JAMMED, JAMMED), [JAMMED]),
        (info(JAMMED, JAMMED, 'succeeded claim="other"'), []),
    ],
)
def test_a_shared_log_is_quoted_only_about_the_subject_or_its_program(texts, quotes):
    assert list_quotes(find_recurring_shared_line(texts, TENANTS)) == quotes


@pytest.mark.parametrize("run", ["healthy-fresh-start", "healthy-loglevel-4"])
def test_a_healthy_driver_repeats_no_failure_of_its_own(run):
    logs = [strip_times(text) for _, _, text in list_logs(run)]
    assert logs
    assert not [line for log in logs for line in find_recurring_shared_line(log, Focus([]))]


@pytest.mark.parametrize(
    ("message", "age", "has_started", "is_quoted"),
    [
        (BALANCER, 1, True, True),
        (BALANCER, 1, False, False),
        (BALANCER, 700, True, False),
        (WAITING, 1, False, False),
        (JAMMED, 1, False, True),
        (HARMLESS, 1, True, False),
    ],
)
def test_a_wait_counts_only_on_a_node_that_has_started(message, age, has_started, is_quoted):
    logs = {Log.KUBELET: [LogEntry(NOW - age, text) for text in info(message, message)]}
    line = find_recurring_node_line(logs, NOW, has_started=has_started)
    assert list_quotes([line] if line else []) == [message] * is_quoted


IGNORED = 'Ignoring s3 configuration from etcd-s3-config-secret "a" due to existing configuration'
NO_BUCKET = "Unable to initialize S3 client: s3 bucket name was not set"


def reduce_snapshot_lines(*lines):
    return reduce_topic([LogEntry(NOW, logrus(*line)) for line in lines], Topic.SNAPSHOTS)


@pytest.mark.parametrize("level", ["info", "warning"])
def test_a_known_line_of_a_topic_counts_at_any_level(level):
    best, _ = reduce_snapshot_lines((level, IGNORED), ("warning", NO_BUCKET))
    assert best.cause.name == "s3-secret"


@pytest.mark.parametrize("message", [NO_BUCKET, f"Running snapshot: {IGNORED}"])
def test_a_secondary_or_harmless_line_does_not_count_for_being_known(message):
    assert not reduce_snapshot_lines(("info", message))


def test_a_topic_falls_back_on_its_recurring_failure():
    message = "Failed to weigh the snapshot"
    assert list_quotes(reduce_snapshot_lines(*[("info", message)] * 2)) == [message]
