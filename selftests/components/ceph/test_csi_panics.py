"""Tests that a panic in the CSI driver's logs is reported, whichever volume it is about."""

import pytest

from rke2_acceptance.components.ceph.csi.logs import check_csi_errors_resolved
from selftests.components.ceph.test_csi_logs import GOOD, INFO, VOLUME_NAMES, log

ERROR = "E0830 03:00:01.000000       1 utils.go:1]"
OF_THE_VOLUME = f"{ERROR} Req-ID: pvc-1111 GRPC error: rpc error: code = Internal desc = panic boom"


@pytest.mark.parametrize(
    "line",
    [
        f"{ERROR} panic occurred: boom",
        f"{ERROR} ID: 3 GRPC error: rpc error: code = Internal desc = panic boom",
        f'{ERROR} "Observed a panic" panic="boom"',
        "panic: boom",
        "fatal error: boom",
        OF_THE_VOLUME,
    ],
)
def test_a_panic_warns_once_although_the_volume_succeeded(line):
    (warning,) = check_csi_errors_resolved(log(line, line, GOOD), VOLUME_NAMES)
    assert warning.level == "WARN"
    assert "logged a panic" in warning
    assert "boom" in warning


def test_a_panic_that_fails_the_gate_is_not_repeated_as_a_warning():
    (finding,) = check_csi_errors_resolved(log(GOOD, OF_THE_VOLUME), VOLUME_NAMES)
    assert finding.level == "FAIL"


@pytest.mark.parametrize("line", [f"{INFO} panic: no", f"{ERROR} claim no-panic: not found"])
def test_the_mere_word_is_no_panic(line):
    assert check_csi_errors_resolved(log(line, GOOD), VOLUME_NAMES) == ()
