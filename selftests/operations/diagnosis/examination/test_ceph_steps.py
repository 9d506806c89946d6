"""Tests of which error about an RBD volume is quoted first, and which cause it gets."""

from datetime import timedelta
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.kube.events import Event
from rke2_acceptance.operations.diagnosis.examination.ceph_steps import (
    quote_rbd_driver,
    quote_rbd_events,
)
from rke2_acceptance.operations.diagnosis.examination.object_reader import ContainerLog
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import reduce_messages
from rke2_acceptance.operations.diagnosis.examination.steps import Step
from selftests.components.world import AT

TIMEOUT = "rpc error: code = DeadlineExceeded desc = context deadline exceeded"
RETRY = (
    "rpc error: code = Aborted desc = an operation with the given Volume ID pvc-1 already exists"
)
NOT_PERMITTED = "rpc error: code = Internal desc = rados: ret=-1, Operation not permitted"
NO_POOL = "pool not found: pool (replicapool) not found in Ceph cluster"


def find_best_line(*messages, minutes_apart=1):
    """Return the best line for warnings that are given oldest first."""
    interval = timedelta(minutes=minutes_apart)
    events = [
        Event("Warning", "ProvisioningFailed", message, last_timestamp=AT - age * interval)
        for age, message in enumerate(reversed(messages))
    ]
    step = Step("claim")
    quote_rbd_events(step, events, "")
    return step.quotes[0].line


@pytest.mark.parametrize(
    ("message", "cause"),
    [
        (NOT_PERMITTED, "not-permitted"),
        ("connecting failed: rados: ret=-13, Permission denied", "login-refused"),
        ("connecting failed: rados: ret=-22, Invalid argument", "connection-settings"),
        ("connecting failed: rados: ret=-110, Connection timed out", "unreachable"),
        ("failed to create rbd image: rbd: ret=-122, Disk quota exceeded", "full"),
        ("code = Internal desc = rados: ret=-95, Operation not supported", "not-supported"),
        (
            "mapping succeeded but /dev/rbd5 is not accessible\nrbd: map failed: (22)",
            "device-missing",
        ),
        (NO_POOL, "pool-missing"),
        ("code = InvalidArgument desc = failed to fetch monitor list", "cluster-id"),
        ("code = InvalidArgument desc = provided secret is empty", "secret-incomplete"),
        ("code = InvalidArgument desc = empty imageFeatures parameter", "invalid-parameter"),
        ("error getting secret csi in namespace default: forbidden", "secret-unreadable"),
        ("rbd image kubernetes/csi-vol-1 is still being used", "image-in-use"),
        ("rbd: map failed with error, rbd: failed to load rbd kernel module (1)", "kernel-module"),
        ("rbd: map failed with error, RBD image feature set mismatch.", "image-features"),
        ("rbd: sysfs write failed\nrbd: map failed: (5) Input/output error", "map-failed"),
    ],
)
def test_a_specific_error_outranks_timeouts_and_retries(message, cause):
    assert find_best_line(TIMEOUT, message, RETRY).cause.name == f"ceph-{cause}"


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        ("executable file not found in $PATH", "volume-program-missing"),
        ("mount: wrong fs type, bad option, bad superblock on /dev/rbd1", "file-system-rejected"),
        ("mount failed: exit status 32: unknown filesystem type 'xfs'", "file-system-rejected"),
    ],
)
def test_a_failure_to_format_or_mount_a_mapped_image_has_a_cause(error, cause):
    message = f"MountVolume.MountDevice failed: rpc error: code = Internal desc = {error}"
    assert find_best_line(TIMEOUT, message, RETRY).cause.name == cause


def test_a_missing_command_of_a_container_is_not_blamed_on_the_driver():
    line = find_best_line('rpc error: desc = exec: "app": executable file not found in $PATH')
    assert line.cause is None or line.cause.name != "volume-program-missing"


def test_a_timeout_is_quoted_before_its_retries():
    line = find_best_line(RETRY, TIMEOUT, RETRY)
    assert line.cause.name == "ceph-hang"
    assert line.quote.endswith(TIMEOUT)


def test_an_unknown_error_is_not_called_a_hang():
    assert find_best_line(TIMEOUT, "code = Internal desc = something new", RETRY).cause is None


def test_the_first_error_leads_unless_it_is_over():
    assert find_best_line(NO_POOL, NOT_PERMITTED).cause.name == "ceph-pool-missing"
    assert find_best_line(NO_POOL, TIMEOUT, minutes_apart=30).cause.name == "ceph-hang"


@pytest.mark.parametrize("message", [TIMEOUT, RETRY, "code = InvalidArgument desc = no size"])
def test_the_errors_of_other_drivers_are_not_blamed_on_ceph(message):
    (line,) = reduce_messages([message])
    assert line.cause is None


CALL = ("I", "pvc-1 GRPC call: /csi.v1.Controller/CreateVolume")
REQUEST = ("I", "pvc-1 GRPC request: {}")
RESPONSE = ("I", "pvc-1 GRPC response: {}")
ERROR = ("E", f"pvc-1 GRPC error: {NOT_PERMITTED}")


@pytest.mark.parametrize(
    ("lines", "causes"),
    [
        ([CALL, REQUEST], ["ceph-hang"]),
        ([CALL, REQUEST, ("E", "pvc-1 omap not found: rados: ret=-2")], ["ceph-hang"]),
        ([CALL], []),
        ([CALL, REQUEST, ERROR], ["ceph-not-permitted"]),
        ([ERROR, CALL, REQUEST, RESPONSE], []),
        ([("E", f"pvc-2 GRPC error: {NOT_PERMITTED}")], []),
    ],
)
def test_the_drivers_lines_about_the_volume(lines, causes):
    text = "\n".join(
        f"{level}0101 00:10:00.000000       1 utils.go:1] ID: 7 Req-ID: {message}"
        for level, message in lines
    )
    pod = SimpleNamespace(
        name="provisioner",
        workload="kube-system/ceph-csi-rbd-provisioner",
        owner="ReplicaSet",
        node="worker",
        ready=True,
        finished=False,
    )
    reader = SimpleNamespace(platform_pods=[pod], read_shared_log=lambda *_: ContainerLog(text, ""))
    step = Step("claim")
    quote_rbd_driver(reader, step, ["pvc-1"])
    assert [quote.line.cause.name for quote in step.quotes] == causes
