"""Tests that a panic in the CSI driver's logs fails F2.e, whichever volume it is about."""

import re
from dataclasses import replace
from urllib.parse import parse_qs, urlsplit

import pytest

from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet
from rke2_acceptance.components.ceph.csi.logs import check_csi_errors_resolved
from rke2_acceptance.components.ceph.csi.volume_lifecycle import VolumeLifecycle
from selftests.components.ceph.ceph import CephApi
from selftests.components.ceph.test_csi_logs import GOOD, INFO, VOLUME_NAMES, log
from selftests.components.ceph.volume_steps import (
    delete_claim,
    provision_claim,
)
from selftests.components.world import AT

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
def test_a_panic_fails_once_although_the_volume_succeeded(line):
    (finding,) = check_csi_errors_resolved(log(line, line, GOOD), VOLUME_NAMES)
    assert finding.level == "FAIL"
    assert "logged a panic" in finding
    assert "boom" in finding
    # The second panic was at 03:00:01.5, and the test reads ten minutes back.
    assert "again, at 03:10:02Z or later" in finding


def test_a_panic_that_is_an_unresolved_error_is_reported_once():
    (finding,) = check_csi_errors_resolved(log(GOOD, OF_THE_VOLUME), VOLUME_NAMES)
    assert finding.level == "FAIL"
    assert "again, at 03:10:02Z or later" in finding


@pytest.mark.parametrize("line", ["fatal error: boom", "panic: boom", OF_THE_VOLUME])
def test_a_panic_fails_even_if_the_logs_show_nothing_else(line):
    (finding,) = check_csi_errors_resolved(log(line), VOLUME_NAMES)
    assert finding.level == "FAIL"


def test_the_success_of_another_container_excuses_no_panic():
    (sidecar,), (plugin,) = log(OF_THE_VOLUME, container="csi-provisioner"), log(INFO, GOOD)
    both = replace(plugin, entries=(*sidecar.entries, *plugin.entries))
    (finding,) = check_csi_errors_resolved([both], VOLUME_NAMES)
    assert (finding.level, "logged a panic" in finding) == ("FAIL", True)


@pytest.mark.parametrize("line", [f"{INFO} panic: no", f"{ERROR} claim no-panic: not found"])
def test_the_mere_word_is_no_panic(line):
    assert check_csi_errors_resolved(log(line, GOOD), VOLUME_NAMES) == ()


class PanickedDriverApi(CephApi):
    """A fake API whose driver panicked at 11:55, and that stamps new objects with `created_at`."""

    created_at = "12:00:00"

    def _put(self, path, body):
        created = super()._put(path, body)
        created["metadata"]["creationTimestamp"] = f"2026-11-30T{self.created_at}Z"
        return created

    def _answer(self, request):
        if not isinstance(request, KubeGet) or "/log?" not in request.path:
            return super()._answer(request)
        (since,) = parse_qs(urlsplit(request.path).query)["sinceTime"]
        is_read = since <= "2026-11-30T11:55:00Z"
        body = f"2026-11-30T11:55:00.500000000Z {ERROR} panic occurred: boom\n" if is_read else ""
        return HttpResponse(request, 200, body.encode(), AT, 0.1)


def run_volume_test(now):
    api = PanickedDriverApi()
    api.created_at = now
    lifecycle = VolumeLifecycle(api.trial("F2.volume"))
    provision_claim(lifecycle)
    delete_claim(lifecycle)
    return check_csi_errors_resolved(*lifecycle.fetch_driver_logs(), lifecycle.deleted_volume)


def test_the_volume_test_passes_at_the_printed_time_and_no_earlier():
    first, *_ = run_volume_test("12:00:00")
    assert first.level == "FAIL"
    assert run_volume_test("12:05:00")[0].level == "FAIL"
    printed = re.search(r"again, at (\S+)Z or later", first)[1]
    # The only warning is that these logs are empty.
    assert [finding.level for finding in run_volume_test(printed)] == ["WARN"]
