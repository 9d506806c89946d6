"""An error that means the same in every program is explained if nothing more precise is known."""

import pytest

from rke2_acceptance.cluster.queries.known_causes import Log, get_cause, list_causes
from rke2_acceptance.operations.diagnosis.examination.advice import (
    find_general_cause,
    interpret_line,
)
from rke2_acceptance.operations.diagnosis.examination.chains import _find_suspect
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import (
    reduce_messages,
    reduce_pod_log,
)
from rke2_acceptance.operations.diagnosis.examination.reduction import DecisiveLine, Strength
from rke2_acceptance.operations.diagnosis.examination.steps import Step

ERRORS = {
    "certificate-for-other-name": "x509: certificate is valid for 192.0.2.1, not 10.43.0.1",
    "certificate-untrusted": "x509: certificate signed by unknown authority",
    "certificate-out-of-date": "x509: certificate has expired or is not yet valid",
    "name-unresolved": "dial tcp: lookup a.example on 10.43.0.10:53: no such host",
    "address-unreachable": "dial tcp 192.0.2.4:443: i/o timeout",
    "storage-failing": "write /data/a: input/output error",
    "path-read-only": "mkdir /usr/libexec/kubernetes: read-only file system",
    "process-limit": "fatal error: newosproc",
    "program-format": "exec /entrypoint.sh: exec format error",
    "leader-election-lost": "F0715 13:25:57.133220       1 main.go:279] leaderelection lost",
}
UNREACHABLE = ERRORS["address-unreachable"]


@pytest.mark.parametrize("name", [cause.name for cause in list_causes() if cause.is_general])
def test_a_general_error_of_a_pod_has_a_meaning_and_a_repair(name):
    (line,) = reduce_pod_log([ERRORS[name]], has_exited=True)
    assert interpret_line(line).fix == get_cause(name).list_steps()


def test_a_precise_cause_comes_before_a_general_one():
    (line,) = reduce_messages([f'Failed to pull image "a": {UNREACHABLE}'])
    assert interpret_line(line).fix == get_cause("registry-unreachable").list_steps()


@pytest.mark.parametrize(
    ("log", "strength", "text"),
    [
        (Log.KUBELET, Strength.ERROR, UNREACHABLE),
        (Log.POD, Strength.HINT, UNREACHABLE),
        (Log.JOURNAL, Strength.EFFECT, UNREACHABLE),
        (Log.POD, Strength.EXIT, "dial tcp 127.0.0.1:6443: connect: connection refused"),
    ],
)
def test_a_line_that_may_not_matter_gets_no_general_cause(log, strength, text):
    assert find_general_cause(DecisiveLine(log, text, strength, None, 1)) is None


@pytest.mark.parametrize("has_failed", [True, False])
def test_a_general_cause_is_suspected_only_for_an_object_that_has_failed(has_failed):
    step = Step("pod a", has_failed=has_failed)
    step.add_messages("event", [f"FailedMount: {UNREACHABLE}"])
    suspect, _, _ = _find_suspect([step])
    assert ("cannot connect" in suspect) is has_failed


@pytest.mark.parametrize(
    ("error", "name"),
    [
        ("error running hook #0: no space left on device", "kernel-limit"),
        ('mounting "/run/netns" to rootfs caused "no space left on device"', "kernel-limit"),
        ("unable to create session key: disk quota exceeded", "kernel-limit"),
        ("mkdir /sys/fs/cgroup/memory/a: no space left on device", "kernel-limit"),
        ("write /run/containerd/runc/a/state.json: no space left on device", "disk-full"),
        ('mounting "/a" to rootfs: mkdir /run/k3s/a: no space left on device', "disk-full"),
    ],
)
def test_a_limit_of_the_kernel_is_not_called_a_full_disk(error, name):
    (line,) = reduce_messages([f"OCI runtime create failed: {error}"])
    assert line.cause is get_cause(name)
