"""A health run says what it has checked, and its advice can be run as it is printed."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.context import Measurement
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.transport.errors import build_command_error
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.operations.diagnosis.commands import adapt_commands
from rke2_acceptance.records.applylog.health.results import VERSIONS
from rke2_acceptance.records.report.cards import Card, CardStatus
from rke2_acceptance.records.report.health.overview import describe_cluster
from rke2_acceptance.records.report.health.values import describe_count
from rke2_acceptance.session.output.health_screen import _format_totals
from selftests.operations.health.core.test_page import render
from selftests.operations.health.harness import fault, load_example, reply
from selftests.operations.health.node_changes import DAY, SERVER


def test_the_overview_has_the_version_the_cni_and_the_nodes():
    cluster = load_example("single-server")
    records = [SimpleNamespace(facts={VERSIONS: ["v1.34.1+rke2r1"]})]
    expected = "RKE2 v1.34.1+rke2r1 with Flannel on 1 server (solo)"
    assert describe_cluster(cluster, records) == expected
    assert describe_cluster(replace(cluster, is_partial=True), records) == ""


@pytest.mark.parametrize(
    ("group", "text"),
    [
        (
            [Measurement("api_server_ready", ready, minimum=1) for ready in (0, 1, 1)],
            "2 of 3 API servers ready",
        ),
        ([Measurement("kernel_oom_kills", 0, maximum=0)] * 2, "no new kernel OOM kills"),
        ([Measurement("container_restarts", 0, maximum=3)], "no new container restarts"),
        ([Measurement("unhealthy_pods", 0, maximum=0)], "no unhealthy pods"),
        ([Measurement("dns_endpoints", 1, minimum=1)], "1 DNS endpoint"),
        ([Measurement("etcd_slow_fsyncs", 0, "percent")], ""),
    ],
)
def test_counts_read_as_phrases(group, text):
    assert describe_count(group) == text


def test_the_totals_count_the_cards_as_well_as_the_checks():
    failed = SimpleNamespace(verdict=Verdict.FAIL, facts={})
    passed = SimpleNamespace(verdict=Verdict.PASS, facts={})
    cards = [Card(CardStatus.FAIL, "H17", f"pod {n} is down", records=[failed]) for n in range(5)]
    assert _format_totals([failed, passed], cards) == "  5 problems in 2 checks: 1 FAIL, 1 PASS"


def test_a_red_report_shows_its_sentence_once():
    visible = render("rke-cp01", days=[29]).partition('<div class="detail">')[0]
    assert "FAIL. 1 problem in 1 of 2 checks" in visible
    assert visible.count("/ is nearly full") == 1


def test_without_an_inventory_kubectl_is_advised_on_the_login_server():
    cluster = replace(load_example("single-server"), discovered=True)
    (command,) = adapt_commands(Finding("x", diagnose=["kubectl get nodes"]), cluster).diagnose
    assert command.startswith("on solo: ")
    assert command.endswith("rke2.yaml /var/lib/rancher/rke2/bin/kubectl get nodes")


@pytest.mark.parametrize("secret", [False, True])
def test_a_failed_command_is_advised_in_full_unless_it_prints_secrets(secret):
    request = HostCommand("a", f"cat /{'long' * 60}", 5, secret=secret, is_from_test=False)
    hint = build_command_error(request, "timed out").finding.hint
    assert (hint == f"on a: {request.command}") is not secret


@pytest.mark.thorough
def test_a_restart_is_not_advised_again_after_it_did_not_help(lab):
    expiring = fault("certificates-end", node=SERVER, days=5)
    assert "A restart renews it" in lab.run("H1", expiring, ago=30 * DAY).text
    text = lab.run("H1", expiring).text
    assert "certificate rotate" in text
    assert "A restart renews it" not in text


def test_a_supervisor_certificate_that_expired_before_the_start_is_cached(lab):
    expired = reply(SERVER, "9345.*enddate", "notAfter=Jan  1 00:00:00 2020 GMT\n")
    assert "dynamic-cert.json" in lab.run("H2", expired).text
