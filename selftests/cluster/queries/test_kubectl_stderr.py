"""Tests of the filter that separates kubectl's errors from noise on stderr."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.queries.kube.kubectl import filter_kubectl_stderr
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand

KLOG = "1130 12:58:35.959488     825 memcache.go:265] "
METRICS = "couldn't get resource list for metrics.k8s.io/v1beta1: the server cannot handle it"
NOT_FOUND = 'Error from server (NotFound): configmaps "x" not found'


def filter_lines(*lines, group=""):
    request = HostCommand("rke-cp01", "kubectl get x", 1)
    stderr = "".join(f"{line}\n" for line in lines).encode()
    return filter_kubectl_stderr(
        CommandResult(request, 1, b"", stderr, datetime.now(UTC), 0.1), group
    )


@pytest.mark.parametrize(
    "noise",
    [
        f'E{KLOG}"Unhandled Error" err="{METRICS}"',
        f"E{KLOG}{METRICS}",
        f"W{KLOG}the cached discovery is stale",
        f"I{KLOG}anything",
        "Warning: v1 ComponentStatus is deprecated in v1.19+",
        "sudo: unable to resolve host rke-cp01: Name or service not known",
        "/bin/bash: warning: setlocale: LC_ALL: cannot change locale (de_DE.UTF-8)",
        "sh: line 1: warning: setlocale: LC_ALL: cannot change locale (de_DE.UTF-8)",
        "",
    ],
)
def test_noise_is_dropped(noise):
    assert filter_lines(noise) == ()
    assert filter_lines(noise, NOT_FOUND, noise) == (NOT_FOUND,)


@pytest.mark.parametrize(
    "line",
    [
        NOT_FOUND,
        'error: the server doesn\'t have a resource type "x"',
        f'E{KLOG}"Unhandled Error" err="couldn\'t get current server API group list: refused"',
        f"E{KLOG}couldn't get resource list for v1: refused",
        f"F{KLOG}fatal",
        "W1130 not klog",
        "sudo: a password is required",
        "bash: line 1: kubectl: command not found",
        "The connection to the server 127.0.0.1:6443 was refused",
        f"said {METRICS}",
    ],
)
def test_errors_are_kept(line):
    assert filter_lines(line) == (line,)


def test_a_discovery_error_for_the_requested_group_is_kept():
    line = f"E{KLOG}{METRICS}"
    assert filter_lines(line, group="metrics.k8s.io") == (line,)
    assert filter_lines(line, group="k8s.io") == ()
