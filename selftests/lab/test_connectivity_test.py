"""The lab's `cilium connectivity test`, run as the suite runs it and read as the suite reads it."""

import time
from dataclasses import replace

import pytest

from rke2_acceptance.components.cilium.traffic.connectivity import (
    ConnectivityParser,
    build_connectivity_command,
    check_connectivity_passed,
)
from rke2_acceptance.inventory.loader import load_inventory
from rke2_acceptance.inventory.verdicts import InconclusiveError
from selftests.lab.running import lab_at, run
from selftests.scenarios.replay import ROOT

CLUSTER = load_inventory(ROOT / "inventories" / "wetopi.yaml")
SPACES = {"cilium-test-1", "cilium-test-ccnp1", "cilium-test-ccnp2"}


async def followed(lab, limit=30.0):
    """The report, and when its lines came."""
    limits = replace(CLUSTER.limits, connectivity_test=limit, connectivity_end=1.0)
    line = build_connectivity_command(replace(CLUSTER, limits=limits)).command
    reader, came = ConnectivityParser(), list[float]()
    async with lab.bastion.create_process(line) as process:
        async for text in process.stdout:
            reader.feed_line(text.rstrip("\n"))
            came.append(time.monotonic())
        for text in (await process.stderr.read()).splitlines():
            reader.feed_line(text)
        await process.wait()
        assert process.returncode is not None
        return reader.build_report(process.returncode), came


def decided(reports, fault, limit=30.0):
    """Verdict, reason and exit status."""
    found = []

    async def test():
        async with lab_at(reports, "d2", fault) as lab:
            found.append((await followed(lab, limit))[0])
            log = next((reports / ".lab" / "runs").glob("*/commands.jsonl")).read_text()
            assert '"known": false' not in log

    run(test())
    try:
        findings = check_connectivity_passed(found[0])
    except InconclusiveError as undecided:
        return "UNKNOWN", str(undecided), found[0].rc
    return ("FAIL" if findings else "PASS"), "; ".join(findings), found[0].rc


def test_it_passes_line_by_line_and_leaves_its_namespaces(tmp_path):
    async def test():
        async with lab_at(tmp_path, "d2") as lab:
            report, came = await followed(lab)
            assert check_connectivity_passed(report) == ()
            assert report.totals[0].tests == len(report.tests) == 23
            assert len(report.skipped) == report.totals[0].skipped == 7
            assert came[-1] - came[0] > 0.15
            names = {
                item["metadata"]["name"] for item in lab.lab.world.objects.iterate("Namespace")
            }
            assert names >= SPACES
            again, _ = await followed(lab)
            assert check_connectivity_passed(again) == ()

    run(test(), limit=30)


@pytest.mark.parametrize(
    ("fault", "verdict", "text"),
    [
        (("connectivity-fails", ["client-egress"]), "FAIL", "1 of 23 connectivity tests failed"),
        (("connectivity-fails", ["check-log-errors"]), "FAIL", "only that: it counts drops or log"),
        (("connectivity-filtered", None), "FAIL", "ran no test at all"),
        (("connectivity-filtered", ["health"]), "FAIL", "a filter left out tests: `health`"),
        (("connectivity-single-node", None), "FAIL", "a single node"),
        (("connectivity-skips", ["no-policies"]), "FAIL", "was skipped: `skipped by condition`"),
        (("connectivity-without", ["pod-to-world", "pod-to-cidr"]), "FAIL", "no way out is proved"),
        (("connectivity-without", ["pod-to-world"]), "PASS", ""),
        (("connectivity-without", ["pod-to-service"]), "FAIL", "does not try pod-to-service"),
        (("connectivity-killed", "echo-ingress"), "UNKNOWN", "was killed, as it did not"),
        (("connectivity-silent", None), "UNKNOWN", "does not show what it tried"),
        (("connectivity-old", None), "UNKNOWN", "without a report"),
        (("connectivity-retries", None), "PASS", ""),
        (("vip-held-by", []), "UNKNOWN", "connect: no route to host"),
    ],
)
def test_what_goes_wrong(tmp_path, fault, verdict, text):
    found, why, _ = decided(tmp_path, fault)
    assert (found, text in why) == (verdict, True), why


def test_one_that_hangs_is_stopped_by_its_own_limit(tmp_path):
    found, why, rc = decided(tmp_path, ("connectivity-hangs", "echo-ingress"), limit=1.5)
    assert (found, rc, "the last one `echo-ingress`" in why) == ("UNKNOWN", 124, True)


def test_pods_that_never_run_are_no_answer(tmp_path):
    found, why, rc = decided(tmp_path, ("image-pull-fails", "alpine-curl"))
    assert (found, rc) == ("UNKNOWN", 1)
    assert "waiting for deployment cilium-test-1/client to" in why
