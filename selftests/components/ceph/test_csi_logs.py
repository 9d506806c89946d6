"""Tests of which CSI driver errors count as resolved, and of the driver's settings."""

import pytest

from rke2_acceptance.cluster.queries.kube.pod_logs import PodLog, parse_container_log
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.csi.logs import check_csi_errors_resolved, summarize_csi_logs
from rke2_acceptance.components.ceph.csi.settings import (
    parse_ceph_user,
)

VOLUME_NAMES = ("claim-1", "pvc-1111", "csi-vol-2222")
GOOD = "I0830 03:00:02.000000       1 utils.go:1] GRPC response: {} pvc-1111"
ABORTED = "E0830 03:00:01.000000       1 utils.go:1] GRPC error: code = Aborted pvc-1111 exists"
LAST = "E0830 03:00:03.000000       1 utils.go:1] failed to delete image csi-vol-2222"
OTHER = "E0830 03:00:03.000000       1 utils.go:1] failed to delete image csi-vol-22223"
INFO = "I0830 03:00:04.000000       1 a.go:1]"
EVENT = f'{INFO} "Event occurred" object="pvc-1111" fieldPath="" apiVersion="v1"'
NOT_SUCCESSES = [
    "I0830 03:00:04.000000       1 a.go:1] image csi-vol-2222 could not be deleted",
    "I0830 03:00:04.000000       1 a.go:1] waiting until pvc-1111 is detached",
    "I0830 03:00:04.000000       1 a.go:1] pvc-1111 will be removed",
    "W0830 03:00:04.000000       1 a.go:1] retrying pvc-1111, which was deleted",
    "I0830 03:00:04.000000       1 a.go:1] delete of pvc-1111: unsuccessful",
    'I0830 03:00:04.000000       1 a.go:1] Req-ID: pvc-1111 GRPC request: {"state":"attached"}',
    "I0830 03:00:04.000000       1 a.go:1] Req-ID: pvc-1111 GRPC call: /x.Node/Mounted deleted",
    "I0830 03:00:04.000000       1 a.go:1] successfully created PV pvc-1111 for PVC claim-1",
    'I0830 03:00:04.000000       1 a.go:1] delete "pvc-1111": persistentvolume deleted succeeded',
    "I0830 03:00:04.000000       1 a.go:1] successfully unmounted volume (0001-x pvc-1111)",
    "I0830 03:00:04.000000       1 a.go:1] provision claim-1 succeeded",
    f'{EVENT} type="Warning" reason="VolumeFailedDelete" message="it is still attached"',
    f'{EVENT} type="Warning" message="GRPC response: " type="Normal"',
]
SUCCESSES = [
    'I0830 03:00:04.000000       1 a.go:1] Req-ID: pvc-1111 GRPC response: {"if":"not"}',
    f'{EVENT} type="Normal" reason="ProvisioningSucceeded" message="not failed"',
    f"{INFO} Event(v1.ObjectReference{{Name:\"claim-1\"}}): type: 'Normal' reason: 'Done'",
]
QUOTED = 'I0830 03:00:04.000000       1 a.go:1] readyz failed: "an error" pvc-1111'


def log(*lines, container="csi-rbdplugin"):
    text = "".join(f"2026-08-30T03:00:0{number}.5Z {line}\n" for number, line in enumerate(lines))
    return [PodLog("provisioner-0", parse_container_log(container, text))]


@pytest.mark.parametrize(
    ("lines", "verdict"),
    [
        ((ABORTED, GOOD), "PASS"),
        ((GOOD, OTHER), "PASS"),
        ((GOOD, QUOTED), "PASS"),
        ((GOOD, LAST), "FAIL"),
        ((GOOD, ABORTED), "FAIL"),
        ((OTHER,), "UNKNOWN"),
        ((ABORTED,), "UNKNOWN"),
    ],
)
def test_verdict(lines, verdict):
    try:
        observed = "FAIL" if check_csi_errors_resolved(log(*lines), VOLUME_NAMES) else "PASS"
    except InconclusiveError:
        observed = "UNKNOWN"
    assert observed == verdict


def test_quiet_logs_only_warn_but_missing_logs_are_inconclusive():
    (finding,) = check_csi_errors_resolved(log(), VOLUME_NAMES)
    assert finding.level == "WARN"
    with pytest.raises(InconclusiveError):
        check_csi_errors_resolved([], VOLUME_NAMES)


@pytest.mark.parametrize("line", NOT_SUCCESSES)
def test_a_line_that_is_not_a_success_resolves_no_error(line):
    assert check_csi_errors_resolved(log(GOOD, LAST, line), VOLUME_NAMES)


@pytest.mark.parametrize("line", SUCCESSES)
def test_a_success_resolves_an_error(line):
    assert check_csi_errors_resolved(log(GOOD, LAST, line), VOLUME_NAMES) == ()


def calls(*entries):
    """Return a log of numbered calls, from the call ID, level and text of each line."""
    head = "0830 03:00:04.000000       1 utils.go:1] ID:"
    lines = (
        f"{text[0]}{head} {number} Req-ID: csi-vol-2222 {text[1]}" for number, *text in entries
    )
    return log(GOOD, *lines)


BUSY = "GRPC error: rpc error: code = Internal desc = busy"
DONE = 'GRPC response: {"usage":[]}'


@pytest.mark.parametrize(
    ("failed", "answered", "resolved"),
    [
        ("Node/NodeUnpublishVolume", "Node/NodeUnpublishVolume", True),
        ("Node/NodeUnpublishVolume", "Node/NodeGetVolumeStats", False),
        ("Node/NodeUnpublishVolume", "Identity/Probe", False),
        ("Controller/DeleteVolume", "Controller/ControllerExpandVolume", False),
        ("Node/NodeGetVolumeStats", "Node/NodeUnpublishVolume", True),
        ("Controller/ControllerGetVolume", "Node/NodeGetVolumeStats", False),
    ],
)
def test_which_responses_resolve_the_error_of_another_call(failed, answered, resolved):
    first, second = f"GRPC call: /csi.v1.{failed}", f"GRPC call: /csi.v1.{answered}"
    one_by_one = calls((27, "I", first), (27, "E", BUSY), (28, "I", second), (28, "I", DONE))
    at_once = calls((27, "I", first), (28, "I", second), (27, "E", BUSY), (28, "I", DONE))
    for logs in (one_by_one, at_once):
        assert (check_csi_errors_resolved(logs, VOLUME_NAMES) == ()) is resolved


def test_a_read_only_call_does_not_resolve_the_error_of_an_unknown_call():
    stats_call = (28, "I", "GRPC call: /csi.v1.Node/NodeGetVolumeStats")
    assert check_csi_errors_resolved(
        calls((27, "E", BUSY), stats_call, (28, "I", DONE)), VOLUME_NAMES
    )
    assert check_csi_errors_resolved(calls((27, "E", BUSY), (28, "I", DONE)), VOLUME_NAMES) == ()


def test_a_success_in_another_pod_does_not_count():
    (first,), (second,) = log(GOOD, LAST), log(GOOD)
    assert check_csi_errors_resolved([first, second], VOLUME_NAMES)


@pytest.mark.parametrize(
    ("container", "text", "deleted_volume", "level"),
    [
        ("csi-attacher", "cannot patch pvc-1111", "pvc-1111", "WARN"),
        ("csi-attacher", "cannot patch pvc-1111", "", "FAIL"),
        ("csi-rbdplugin", "cannot patch pvc-1111", "pvc-1111", "FAIL"),
        ("csi-provisioner", "pvc-1111: rpc error: code = Internal", "pvc-1111", "FAIL"),
        ("csi-provisioner", "cannot remove csi-vol-2222", "pvc-1111", "FAIL"),
    ],
)
def test_a_sidecars_error_about_a_deleted_volume_warns(container, text, deleted_volume, level):
    logs = log(GOOD) + log(f"E{INFO[1:]} {text}", container=container)
    (finding,) = check_csi_errors_resolved(logs, VOLUME_NAMES, deleted_volume)
    assert finding.level == level


def error(text):
    return f"E{INFO[1:]} {text}"


def list_levels(logs, deleted_volume="pvc-1111"):
    return [item.level for item in check_csi_errors_resolved(logs, VOLUME_NAMES, deleted_volume)]


def test_a_sidecar_that_exits_with_its_error_fails():
    logs = log(GOOD) + log(f"F{INFO[1:]} cannot patch pvc-1111", container="csi-attacher")
    assert list_levels(logs) == ["FAIL"]


@pytest.mark.parametrize(
    ("line", "deleted_volume", "levels"),
    [
        (error("pvc-1111 All attempts fail:"), "pvc-1111", []),
        (error("pvc-1111 All attempts fail:"), "", ["FAIL"]),
        (error("pvc-1111 GRPC error: All attempts fail:"), "pvc-1111", ["FAIL"]),
        (error("pvc-1111 All attempts fail: timed out"), "pvc-1111", ["FAIL"]),
        (f"F{INFO[1:]} pvc-1111 omap not found", "pvc-1111", ["FAIL"]),
        (error("failed to get image id csi-vol-2222: ret=-5"), "pvc-1111", ["FAIL"]),
    ],
)
def test_a_known_error_is_harmless_only_in_its_healthy_form(line, deleted_volume, levels):
    assert list_levels(log(GOOD, line), deleted_volume) == levels


def test_a_success_of_another_container_leaves_a_warning():
    (failed,), (succeeded,) = log(LAST, container="csi-provisioner"), log(GOOD)
    logs = [PodLog(failed.pod, failed.entries + succeeded.entries)]
    (finding,) = check_csi_errors_resolved(logs, VOLUME_NAMES, "pvc-1111")
    assert (finding.level, "failed to delete image" in finding) == ("WARN", True)


def test_many_different_errors_give_few_warnings():
    lines = [error(f"pvc-1111 has problem {letter}") for letter in "abcdefgh"]
    logs = log(GOOD) + log(*lines, container="csi-attacher")
    *quoted, rest = check_csi_errors_resolved(logs, VOLUME_NAMES, "pvc-1111")
    assert (len(quoted), "3 more errors" in rest) == (5, True)


@pytest.mark.parametrize(
    ("line", "levels"),
    [
        (error("connecting failed: rados: ret=-110, Connection timed out"), ["WARN"]),
        (error("health check failed: code = DeadlineExceeded"), ["WARN"]),
        (error("dial tcp 10.43.0.1:443: i/o timeout"), ["WARN"]),
        (error("pvc-1111 GRPC error: context deadline exceeded"), ["WARN"]),
        (error('Get "https://api/leases?timeout=5s": connection refused'), []),
        (f"{INFO} the call timed out", []),
    ],
)
def test_a_timeout_warns_even_without_the_volumes_name(line, levels):
    assert list_levels(log(line, line, GOOD)) == levels


def test_errors_of_other_volumes_are_counted():
    assert summarize_csi_logs(log(GOOD, OTHER, LAST), VOLUME_NAMES) == {
        "lines": 3,
        "errors of this volume": 1,
        "harmless errors": {},
        "errors of others": {"provisioner-0": 1},
    }


def test_a_line_without_a_time_is_rejected():
    with pytest.raises(ParseError):
        parse_container_log("csi-rbdplugin", "no time\n")


def test_the_ceph_user_is_summarized():
    secret = '{{"metadata": {{"name": "csi"}}, "data": {{"userID": "{}", "userKey": "{}"}}}}'
    admin = parse_ceph_user(secret.format("YWRtaW4=", "a2V5"))
    assert admin is not None
    assert (admin.is_admin, admin.missing_keys) == (True, ())
    assert parse_ceph_user(secret.format("Y2xpZW50LmFkbWlu", "a2V5")) == admin
    csi = parse_ceph_user(secret.format("Y3Np", ""))
    assert csi is not None
    assert (csi.is_admin, csi.missing_keys) == (False, ("userKey",))
    assert parse_ceph_user("[]") is None
    assert parse_ceph_user(secret.format("not base64", "")) is None


def test_a_sidecars_response_does_not_resolve_its_error():
    logs = [*log(GOOD), *log(ABORTED, GOOD, container="csi-provisioner")]
    (finding,) = check_csi_errors_resolved(logs, VOLUME_NAMES)
    assert finding.level == "FAIL"
