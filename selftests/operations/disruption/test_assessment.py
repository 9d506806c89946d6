"""What a drill does about acceptances, and about questions that cannot be answered."""

import re
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.server_ports import ServerPort, ServerPorts
from rke2_acceptance.drills.health import DisruptionKind
from rke2_acceptance.operations.disruption.assessment import assess
from rke2_acceptance.operations.disruption.model import Disruption, Question
from rke2_acceptance.operations.disruption.policy import Response
from rke2_acceptance.operations.health.checks.firewall import check_server_ports
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.procedures.gates import Phase
from selftests.components.gate_runner import run_gate
from selftests.operations.disruption import ways
from selftests.operations.disruption.test_every_way import OBSTACLES, inject
from selftests.operations.restore.harness import AGENT, FIRST, SECOND, THIRD
from selftests.passed import pass_all_before
from selftests.session.suite import log_lines, suite, verdicts


def change_results(monkeypatch, text, change):
    """Pass the result of each command that contains the text through a function."""
    send = ways.Client.send_uncached

    def send_and_change(client, request):
        result = send(client, request)
        return change(result) if text in getattr(request, "command", "") else result

    monkeypatch.setattr(ways.Client, "send_uncached", send_and_change)


def find_blocked(lab):
    return ServerPorts(lab.cluster, ways.Client(lab)).blocked(lab.cluster.nodes)


def test_an_acceptance_covers_only_the_obstacle_and_the_node_that_it_names(lab):
    OBSTACLES[Question.REJOIN][0](lab)
    (refusal,) = ways.try_outage(lab, {f"next.rejoin={THIRD}": "no", "next.volumes": "no"}).refusals
    assert f"for this run, add --accept='next.rejoin={SECOND}: REASON'" in refusal
    outcome = ways.try_outage(lab, {f"next.rejoin={SECOND}": "ticket 7"})
    assert not outcome.refusals
    assert "accepted (next.rejoin: ticket 7)" in outcome.warnings[0]


def test_another_version_cannot_be_accepted(lab):
    OBSTACLES[Question.SAME_VERSION][0](lab)
    (refusal,) = ways.try_outage(lab, {"next.same-version": "ticket 7"}).refusals
    assert "--accept" not in refusal


@pytest.mark.parametrize("command", ["/dev/tcp", "--version", "longhorn"])
def test_a_question_without_an_answer_is_reported_and_refuses_nothing(lab, monkeypatch, command):
    change_results(monkeypatch, command, lambda result: replace(result, rc=127, stdout=b""))
    outcome = ways.try_outage(lab)
    assert not outcome.refusals
    assert "not checked (" in outcome.warnings[-1]


def test_a_node_password_is_verified_without_a_kubeconfig_and_stays_secret(lab, monkeypatch):
    requests = []

    def record(result):
        requests.append(result.request)
        return result

    change_results(monkeypatch, "", record)
    lab.on(SECOND, "echo other >/etc/rancher/node/password")
    assert "is not the one that it has registered" in " ".join(ways.try_outage(lab).warnings)
    assert not any(isinstance(request, KubeGet) for request in requests)
    assert [request.secret for request in requests if "/secrets/" in request.command] == [True]


def test_a_port_is_tested_only_from_the_nodes_that_use_it(lab):
    inject(f"port-closed: {{node: {THIRD}, port: 2380}}", lab)
    (finding,) = find_blocked(lab)
    assert (finding.where, finding.level) == (THIRD, Level.FAIL)
    assert FIRST in finding
    assert AGENT not in finding
    assert ways.try_reboot(lab) == ways.Outcome()


@pytest.mark.parametrize(
    ("port", "servers", "level"),
    [
        (2379, [THIRD], Level.FAIL),
        (2380, [THIRD], Level.FAIL),
        (6443, [THIRD], Level.FAIL),
        (9345, [THIRD], Level.WARN),
        (9345, [SECOND, THIRD], Level.WARN),
        (9345, [FIRST, SECOND, THIRD], Level.FAIL),
    ],
    ids=str,
)
def test_health_fails_for_a_blocked_port_unless_another_supervisor_is_open(
    lab, port, servers, level
):
    inject(", ".join(f"port-closed: {{node: {name}, port: {port}}}" for name in servers), lab)
    context = HealthContext.without_history(lab.cluster, ways.Client(lab), "H35")
    findings = {finding.id: finding.level for finding in check_server_ports(context)}
    assert findings == {f"H35.port-blocked {name}": level for name in servers}


def test_the_supervisor_of_a_dead_server_replaces_no_other(lab):
    inject(", ".join(f"port-closed: {{node: {n}, port: 9345}}" for n in (FIRST, SECOND)), lab)
    lab.disconnect(THIRD)
    assert Level.WARN not in {finding.level for finding in find_blocked(lab)}


def test_health_limits_its_wait_for_a_blocked_port_and_says_what_it_left_out(lab, monkeypatch):
    timeouts = []

    def record(result):
        if b" 124" in result.stdout:
            timeouts.append(float(re.search(r"timeout (\S+)", result.request.command)[1]))
        return result

    change_results(monkeypatch, "/dev/tcp", record)
    inject(f"port-closed: {{node: {THIRD}, port: 9345}}", lab)
    limits = replace(lab.cluster.limits, parallel_commands=1)
    cluster = replace(lab.cluster, limits=limits)
    context = HealthContext.without_history(cluster, ways.Client(lab), "H35")
    (finding,) = check_server_ports(context)
    assert finding.where == THIRD
    assert timeouts[-1] == limits.connect
    assert sum(timeouts) < 3 * limits.connect
    assert f"was not probed again from {SECOND}, {AGENT}" in str(context.facts)


def test_a_port_on_which_nothing_listens_is_not_blocked(lab):
    inject(f"api-refused: {THIRD}", lab)
    assert find_blocked(lab) == ()


def test_the_ports_of_an_unreachable_server_are_not_measured(lab):
    lab.disconnect(THIRD)
    assert {finding.level for finding in find_blocked(lab)} == {Level.UNKNOWN}


def test_one_failed_connection_is_retried(lab, monkeypatch):
    def time_out(result):
        assert b" 0\n" in result.stdout
        return replace(result, stdout=result.stdout.replace(b" 0\n", b" 124\n"))

    change_results(monkeypatch, '/dev/tcp/$a"', time_out)
    assert find_blocked(lab) == ()


def test_a_socket_on_another_address_does_not_serve_the_port(lab):
    server = lab.cluster.node(FIRST)
    port = ServerPort(server, 2379, "etcd's clients")
    assert not port.is_among(["127.0.0.1:2379", "192.0.2.9:2379", "[::]:2379", "*:2380"])
    assert all(port.is_among([f"{host}:2379"]) for host in ("*", server.address))


def test_a_failure_at_a_dns_name_proves_nothing(lab):
    server = replace(lab.cluster.node(FIRST), address="server.example.com")
    with pytest.raises(InconclusiveError, match="may not be its node IP"):
        ServerPort(server, 6443, "the API").is_among(["*:6443"])


@pytest.mark.parametrize(("gate", "port"), [("C.1", 2380), ("C.2", 6443), ("C.2", 9345)])
def test_phase_c_fails_if_a_port_is_blocked_between_the_servers(lab, gate, port):
    inject(f"port-closed: {{node: {THIRD}, port: {port}}}", lab)
    client = ways.Client(lab)
    client.forget = client.clear_cache
    assert f"{THIRD} listens on TCP {port}" in run_gate(client, gate).expect("FAIL").text


@pytest.mark.thorough
def test_f6_accepts_no_obstacle_and_stops_at_a_blocked_port(tmp_path):
    reports = pass_all_before(tmp_path / "run", Phase.F6)
    scenario = tmp_path / "scenario.yaml"
    options = ("--lab", f"--reports={reports}", f"--scenario={scenario}", "--authorize=ada")
    for fault, gate, verdict, text in [
        ("longhorn-degraded", "F6-2", "BLOCKED", "is degraded"),
        (f"port-closed: {{node: {FIRST}, port: 9345}}", "P1", "FAIL", "listens on TCP 9345"),
    ]:
        scenario.write_text(f"name: an obstacle\nfaults: [{fault}]\n")
        result = suite(*options, "-m", "destructive", "--accept=next.volumes: scratch data")
        assert verdicts(reports)[gate] == verdict, result.text
        assert text in " ".join(result.text.split())


@pytest.mark.thorough
def test_the_option_reaches_a_drill_outside_f6(tmp_path):
    reports = pass_all_before(tmp_path / "run", Phase.W)
    scenario = tmp_path / "scenario.yaml"
    # On a busy machine, a lab that falls behind the samples would look like an outage of the API.
    scenario.write_text(
        "name: an obstacle\nfaults:\n- longhorn-degraded\n"
        "- limit: {name: sampler_interval, value: 0.6}\n"
        "- limit: {name: sampler_request, value: 20}\n"
    )
    options = ("--lab", f"--reports={reports}", f"--scenario={scenario}", "--authorize=ada")
    result = suite(*options, "--gate=W-1", "--accept=next.quorum: no")
    assert "a drill cannot accept `next.quorum`" in result.text
    result = suite(*options, "--gate=W-1", "--accept=next.volumes: scratch data")
    assert verdicts(reports)["W-1"] == "PASS", result.text
    assert any("scratch data" in str(line.get("why")) for line in log_lines(reports))


def test_an_obstacle_is_found_although_the_client_has_cached_a_healthy_result(lab):
    client = ways.Client(lab)
    disruption = Disruption([lab.cluster.node(SECOND)], DisruptionKind.STOP)
    policy = {Question.API: Response.REFUSED}
    assert not assess(lab.cluster, client, disruption, policy).refusals
    OBSTACLES[Question.API][0](lab)
    assert assess(lab.cluster, client, disruption, policy).refusals
