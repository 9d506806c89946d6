"""Tests of the lab's `cilium connectivity test` with the suite's own command and parser."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.cilium.connectivity import (
    build_connectivity_command,
    check_connectivity_passed,
)
from rke2_acceptance.components.cilium.connectivity_report import ConnectivityParser
from selftests.lab.running_lab import connect_to_lab, run
from selftests.scenarios.replay import ROOT

pytestmark = pytest.mark.thorough


CLUSTER = load_inventory(ROOT / "inventories" / "wetopi.yaml")
TEST_NAMESPACES = {f"cilium-test-{suffix}" for suffix in (1, 2, 3, 4, "ccnp1", "ccnp2")}


async def run_connectivity_test(lab, limit=30.0, options=""):
    """Run the connectivity test, and return its report and whether its output was streamed.

    The lab logs a command when it ends, so a line that arrives before that was streamed.
    """
    limits = replace(CLUSTER.limits, connectivity_test=limit, connectivity_end=1.0)
    arguments = f"connectivity test --verbose --test-concurrency=4 {options}"
    line = build_connectivity_command(
        replace(CLUSTER, limits=limits), arguments, limits.connectivity_test
    ).command
    reader = ConnectivityParser()
    command_log = lab.lab.run_directory / "commands.jsonl"
    was_streamed = False
    async with lab.bastion.create_process(line) as process:
        async for text in process.stdout:
            reader.feed_line(text.rstrip("\n"))
            was_streamed |= "connectivity test" not in command_log.read_text()
        for text in (await process.stderr.read()).splitlines():
            reader.feed_line(text)
        await process.wait()
        assert process.returncode is not None
        return reader.build_report(process.returncode), was_streamed


def get_verdict(reports, fault, limit=30.0):
    """Run the test with the fault, and return the verdict, its reason and the exit status."""
    parsed = []

    async def test():
        async with connect_to_lab(reports, "d2", fault) as lab:
            parsed.append((await run_connectivity_test(lab, limit))[0])
            log = next((reports / ".lab" / "runs").glob("*/commands.jsonl")).read_text()
            assert '"known": false' not in log

    run(test())
    try:
        findings = check_connectivity_passed(parsed[0])
    except InconclusiveError as error:
        return "UNKNOWN", str(error), parsed[0].rc
    return ("FAIL" if findings else "PASS"), "; ".join(findings), parsed[0].rc


def test_a_passing_run_streams_its_output_and_leaves_its_namespaces(tmp_path):
    async def test():
        async with connect_to_lab(tmp_path, "d2") as lab:
            report, was_streamed = await run_connectivity_test(lab)
            assert check_connectivity_passed(report) == ()
            assert report.announced == (7, 7, 7, 6, 3)
            assert sum(totals.tests for totals in report.totals) == len(report.tests) == 23
            assert sum(totals.skipped for totals in report.totals) == len(report.skipped) == 7
            assert was_streamed
            names = {
                item["metadata"]["name"] for item in lab.lab.world.objects.iterate("Namespace")
            }
            assert names >= TEST_NAMESPACES
            options = "--test-concurrency=1 --external-target=a.example --external-ip 192.0.2.1"
            second_report, _ = await run_connectivity_test(lab, options=options)
            assert check_connectivity_passed(second_report) == ()
            assert second_report.announced == (30,)
            options = "--test '!l7' --test '!fqdns,!/pod-to-cidr'"
            filtered, _ = await run_connectivity_test(lab, options=options)
            (finding,) = check_connectivity_passed(filtered)
            for name in ("echo-ingress-l7", "to-fqdns", "no-policies/pod-to-cidr"):
                assert f"test {name} is filtered out" in finding.identity

    run(test())


@pytest.mark.parametrize(
    ("fault", "verdict", "text"),
    [
        (("connectivity-fails", ["client-egress"]), "FAIL", "1 of 23 connectivity tests failed"),
        (
            ("connectivity-fails", ["check-log-errors"]),
            "FAIL",
            "tests failed (`check-log-errors`",
        ),
        (("connectivity-fails", ["health"]), "FAIL", "`health` gave up"),
        (("connectivity-filtered", None), "FAIL", "ran no test at all"),
        (("connectivity-filtered", ["health"]), "FAIL", "a filter left out tests: `health`"),
        (("connectivity-single-node", None), "FAIL", "a single node"),
        (("connectivity-skips", ["no-policies"]), "FAIL", "was skipped: `skipped by condition`"),
        (
            ("connectivity-without", ["pod-to-world", "pod-to-cidr"]),
            "FAIL",
            "egress from the cluster was not tested",
        ),
        (("connectivity-without", ["pod-to-world"]), "PASS", ""),
        (("connectivity-without", ["pod-to-service"]), "FAIL", "did not run pod-to-service"),
        (("connectivity-killed", "echo-ingress"), "UNKNOWN", "was killed, after a timeout"),
        (("connectivity-silent", None), "UNKNOWN", "does not list the scenarios that it ran"),
        (("connectivity-old", None), "UNKNOWN", "without a report"),
        (("connectivity-retries", None), "PASS", ""),
        (("vip-held-by", []), "UNKNOWN", "connect: no route to host"),
    ],
)
def test_faults_give_the_expected_verdict(tmp_path, fault, verdict, text):
    observed, reason, _ = get_verdict(tmp_path, fault)
    assert (observed, text in reason) == (verdict, True), reason


def test_a_hanging_run_is_stopped_by_its_own_timeout(tmp_path):
    observed, reason, rc = get_verdict(tmp_path, ("connectivity-hangs", "echo-ingress"), limit=4)
    assert (observed, rc, "the last one `echo-ingress`" in reason) == ("UNKNOWN", 124, True)


def test_pods_that_never_run_are_inconclusive(tmp_path):
    observed, reason, rc = get_verdict(tmp_path, ("image-pull-fails", "alpine-curl"))
    assert (observed, rc) == ("UNKNOWN", 1)
    assert "waiting for deployment cilium-test-1/client to" in reason
