"""Tests that only a real wget timeout is classified as a timeout."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.kube.pod_exec import ExecOutput
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.cilium.network_policy import (
    Reachability,
    parse_wget_attempt,
    require_reachable_without_policy,
)

TIMED_OUT = "wget: download timed out\n"


@pytest.mark.parametrize(
    ("rc", "stderr", "expected"),
    [
        (0, "", Reachability.REACHED),
        (0, "remote noise\n", Reachability.REACHED),
        (1, "wget: server returned error: HTTP/1.1 403 Forbidden\n", Reachability.REACHED),
        (1, TIMED_OUT, Reachability.TIMED_OUT),
        (1, f"{TIMED_OUT}command terminated with exit code 1\n", Reachability.TIMED_OUT),
        (
            1,
            "wget: can't connect to remote host (10.68.7.9): Connection timed out\n",
            Reachability.TIMED_OUT,
        ),
        # A naive "wget must fail" check would mistake all of these for a drop.
        (1, "wget: bad address 'web'\n", Reachability.OTHER),
        (
            1,
            "wget: unrecognized option '--timeout=5'\nBusyBox v1.35.0 multi-call\n",
            Reachability.OTHER,
        ),
        (139, "Segmentation fault\n", Reachability.OTHER),
        (139, TIMED_OUT, Reachability.OTHER),
        (
            1,
            "wget: can't connect to remote host (10.68.7.9): Connection refused\n",
            Reachability.OTHER,
        ),
        (1, "wget: can't connect to remote host: No route to host\n", Reachability.OTHER),
        (1, "", Reachability.OTHER),
        (4, "", Reachability.OTHER),
        (137, "Killed\n", Reachability.OTHER),
        (1, "wget: bad address 'download timed out'\n", Reachability.OTHER),
    ],
)
def test_attempts_are_classified(rc, stderr, expected):
    assert parse_wget_attempt(ExecOutput(rc, "", stderr)).reachability is expected


@pytest.mark.thorough
@given(st.integers(1, 255), st.text(), st.text())
def test_no_other_failure_counts_as_a_timeout(rc, stdout, stderr):
    attempt = parse_wget_attempt(ExecOutput(rc, stdout, stderr))
    assert attempt.reachability is Reachability.OTHER or "wget: " in (stderr or stdout)
    assert all(char.isprintable() for char in attempt.message)


def test_a_rejected_option_is_quoted_instead_of_the_usage():
    stderr = (
        "wget: unrecognized option '--timeout=5'\nBusyBox v1.35.0 multi-call binary.\n\n"
        "Usage: wget [-cqS] URL...\n\n\t-Y on/off\tUse proxy\n"
    )
    attempt = parse_wget_attempt(ExecOutput(1, "", stderr))
    with pytest.raises(InconclusiveError, match=r"unrecognized option.*image `netpol_probe`"):
        require_reachable_without_policy(attempt, "web")
