"""Failed nodes of the embedded lab are examined, by themselves and in whole runs."""

import json
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.host.tcp import TcpResult
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.components.nodes.restore_guard import FOLLOW_THE_RESTORE
from rke2_acceptance.components.nodes.units import check_unit_running
from rke2_acceptance.operations.diagnosis.examination.examine import MAX_NODES, examine_nodes
from rke2_acceptance.operations.diagnosis.examination.explain import NO_CAUSE, _is_refuted
from rke2_acceptance.records.applylog.explanations import join_restart, only_restarts
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.session.examining import Examiner
from rke2_acceptance.session.rolls.procedure import load_procedure
from selftests.operations.diagnosis.examination.test_evidence import STOPPED
from selftests.operations.diagnosis.examination.test_reduction import NODE_LOGS, reduce, zap
from selftests.operations.health.harness import fault, reply
from selftests.operations.rolls.harness import serve_roll
from selftests.session.suite import suite

SERVER = "server-2"
DAMAGED = '{"level":"fatal","msg":"discovery failed","error":"walpb: crc mismatch"}'
BAD_FLAG = "Error: unknown flag: --old"


@pytest.fixture(scope="module")
def shared_lab(tmp_path_factory):
    with serve_roll(tmp_path_factory.mktemp("lab"), example="load-balancer") as lab:
        yield lab


@pytest.fixture
def lab(shared_lab):
    shared_lab.reset()
    shared_lab.client.clear_cache()
    return shared_lab


def examine(lab, *changes):
    lab.apply(*changes)
    (explanation,) = examine_nodes(lab.cluster, lab.client, [lab.cluster.node(SERVER)])
    return explanation


def set_line(key, value):
    return fault("config-line", node=SERVER, key=key, text=f"{key}: {value}")


@pytest.mark.thorough
def test_without_evidence_nothing_is_suspected_after_at_most_four_rounds(lab):
    with patch.object(lab.client, "_send_in_parallel", wraps=lab.client._send_in_parallel) as send:
        explanation = examine(lab, fault("start-fails", node=SERVER))
    assert (explanation.examined, explanation.suspect) == ((NO_CAUSE,), "")
    assert send.call_count <= 4


@pytest.mark.thorough
@pytest.mark.parametrize(("name", "unit"), [(SERVER, "rke2-server"), ("agent-2", "rke2-agent")])
def test_the_labs_fault_survives_a_restart(lab, name, unit):
    lab.apply(fault("start-fails", node=name, journal=BAD_FLAG))
    lab.client.send([HostCommand(name, f"sudo -n systemctl restart --no-block {unit}", 60)])

    async def wait_for_second_start(world):
        while sum(entry.message == BAD_FLAG for entry in world.hosts[name].journal) < 2:
            await world.timeline.sleep(0.05)

    lab.apply(wait_for_second_start)
    (explanation,) = examine_nodes(lab.cluster, lab.client, [lab.cluster.node(name)])
    assert explanation.logged == (f"journal: {BAD_FLAG}",)


@pytest.mark.thorough
def test_a_bug_in_an_examination_is_shown_without_its_message_or_a_repair(lab):
    with patch(f"{examine_nodes.__module__}.explain_node", side_effect=TypeError("a log line")):
        explanation = examine(lab)
    assert explanation.examined == (
        "not examined: a bug in this suite, please report it (TypeError)",
    )
    assert explanation.shows_bug
    assert not explanation.fix


def test_a_clean_stop_is_reported_as_that(lab):
    explanation = examine(lab, fault("server-stopped", node=SERVER))
    assert "stopped cleanly" in explanation.examined[0]
    assert not explanation.suspect


@pytest.mark.thorough
def test_an_explanation_names_the_restart_that_follows_its_correction(lab):
    explanation = examine(lab, fault("start-fails", node=SERVER, kubelet=BAD_FLAG))
    assert tuple(filter(only_restarts, explanation.fix)) == ("Then restart rke2-server.",)
    assert join_restart(explanation.fix)[-1].endswith(". Then restart rke2-server.")


@pytest.mark.thorough
@pytest.mark.parametrize("has_quorum", [True, False])
def test_rejoining_is_advised_only_while_the_others_have_quorum(lab, has_quorum):
    peer = {} if has_quorum else fault("etcd-member-down", node="server-3")
    explanation = examine(lab, fault("start-fails", node=SERVER, etcd=DAMAGED), peer)
    assert "damaged" in explanation.suspect
    assert ("delete its Node" in " ".join(explanation.fix)) is has_quorum


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (set_line("cluster-cidr", "10.9.0.0/16"), "`cluster-cidr`"),
        (set_line("token", "not-the-right-one"), "token is not the cluster's"),
        (set_line("node-name", "other"), "register as another node"),
        (set_line("tls-san", "[a"), "config.yaml"),
        (reply(SERVER, "ip -j addr", "[]"), "its etcd member has the address 192.0.2.12"),
        (fault("supervisor-down", node="server-3"), "192.0.2.13 on 9345 (refused)"),
        (reply(SERVER, "journalctl", stderr="No journal files"), "not read (journal)"),
        (reply(SERVER, "systemctl show", rc=1), "its logs could not be read"),
    ],
)
def test_the_host_is_examined_too(lab, change, expected):
    explanation = examine(lab, fault("start-fails", node=SERVER), change)
    assert expected in " ".join((explanation.suspect, *explanation.examined))


@pytest.mark.thorough
def test_of_fifty_nodes_only_a_few_are_contacted_and_servers_first(lab):
    more = [replace(lab.cluster.workers[0], name=f"more-{number}") for number in range(43)]
    nodes = [*lab.cluster.workers, *more, *lab.cluster.control_planes]
    lab.client.pop_evidence()
    explanations = examine_nodes(lab.cluster, lab.client, nodes)
    hosts = {getattr(result.request, "host", SERVER) for result in lab.client.pop_evidence()}
    assert hosts == {"server-1", "server-2", "server-3", "agent-1", "agent-2"}
    assert sum("were not read" in row.examined[0] for row in explanations) == 50 - MAX_NODES


@pytest.mark.thorough
def test_a_waiting_gate_of_a_roll_prints_the_cause_once(lab):
    lab.apply(fault("start-fails", node=SERVER, kubelet=BAD_FLAG))
    step = next(step for step in load_procedure().steps if step.name == "node")
    notices = []
    run = SimpleNamespace(
        cluster=lab.cluster,
        client=lab.client,
        current=SimpleNamespace(gate=step.list_gates()[0].gate, node=lab.cluster.node(SERVER)),
        live=SimpleNamespace(print_notice=notices.append),
        ledger=SimpleNamespace(read=LogState),
    )
    examiner = Examiner(run)
    for seconds, count in ((0, 0), (29, 0), (30, 1), (90, 1)):
        examiner.clock = lambda seconds=seconds: seconds
        examiner.explain_wait()
        assert sum(BAD_FLAG in notice for notice in notices) == count


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("kinds", "is_explained"),
    [([Kind.RKE2], True), ([Kind.HUNG_NODE], False), ([], False)],
)
def test_the_effects_of_a_hang_are_not_quoted(lab, tmp_path, kinds, is_explained):
    lab.apply(fault("start-fails", node=SERVER, kube_apiserver="a request failed"))
    log_state = LogState()
    ledger = SimpleNamespace(folder=tmp_path, run="1", read=lambda: log_state)
    run = SimpleNamespace(cluster=lab.cluster, client=lab.client, ledger=ledger)
    attempt = SimpleNamespace(gate=SimpleNamespace(id="H10", examines_nodes=False), facts={})
    subjects = [Subject(kind, SERVER) for kind in kinds]
    error = CheckFailedError(Finding("etcd fails", code="H10.stopped", subjects=subjects))
    Examiner(run).explain_failure(attempt, error)
    assert ("a request failed" in str(attempt.facts)) is is_explained


@pytest.mark.parametrize(
    ("name", "kind"), [("rke2-agent.service", Kind.RKE2), ("keepalived.service", Kind.KEEPALIVED)]
)
def test_rke2_is_not_examined_for_a_stopped_keepalived(name, kind):
    (finding,) = check_unit_running(replace(STOPPED, name=name), SERVER)
    assert finding.subjects == (Subject(kind, SERVER),)


def run_suite(directory, faults, *arguments):
    scenario = directory / "scenario.yaml"
    scenario.write_text(json.dumps({"name": "test", "faults": faults}))
    return suite("--lab", f"--scenario={scenario}", f"--reports={directory}/reports", *arguments)


@pytest.mark.thorough
def test_secrets_and_markup_in_each_log_reach_no_output(tmp_path):
    planted = (
        f"K10{'a' * 64}::server:planted1 https://user:planted2@example.com password=planted3 "
        "Authorization: Bearer planted4planted4 <script>alert(1)</script> \x1b]0;title\x07"
    )
    nodes = ("agent-1", "agent-2", "agent-3", "server-2", "server-3")
    faults = [
        {
            "start-fails": {
                "node": node,
                log.replace("-", "_"): f"planted5\npanic: {planted} in {log}",
            }
        }
        for node, log in zip(nodes, NODE_LOGS, strict=True)
    ]
    options = ("--lab-inventory=load-balancer", "--check=H13", "--format=json", "-v")
    result = run_suite(tmp_path, faults, *options, f"--junitxml={tmp_path}/reports/junit.xml")
    assert result.status == 1
    assert all(f"logged: {log}: panic" in result.text for log in NODE_LOGS), result.screen
    files = [path for path in (tmp_path / "reports").rglob("*") if path.is_file()]
    for text in (result.screen, *(path.read_text(errors="replace") for path in files)):
        assert "planted" not in text
        assert "\x1b]0;title" not in text
    pages = [path.read_text() for path in files if path.suffix == ".html"]
    assert any("&lt;script&gt;alert" in page for page in pages)
    assert not any("<script>alert" in page for page in pages)


@pytest.mark.external
def test_health_examines_the_agent_that_ssh_names(tmp_path):
    faults = [{"start-fails": {"node": "agent-2", "kubelet": BAD_FLAG}}]
    options = ("--lab-inventory=load-balancer", "--ssh=agent-2", "--check=H13")
    result = run_suite(tmp_path, faults, *options)
    assert "FAIL  H13.stopped  agent-2" in result.text
    assert result.text.count(BAD_FLAG) == 1
    assert "unknown-server" not in result.text


@pytest.mark.thorough
def test_a_gate_explains_the_server_that_it_misses(tmp_path):
    faults = [{"start-fails": {"node": SERVER, "etcd": DAMAGED}}]
    result = run_suite(tmp_path, faults, "--lab-inventory=load-balancer", "--gate=C.1")
    assert f"C.1  {SERVER}: rke2-server.service is not running" in result.text
    assert "suspect   the etcd database on this server is damaged" in result.text


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (fault("database-mounted", node=SERVER), "delete RKE2's data in `/var/lib/rancher/rke2/s"),
        (reply(SERVER, "list_endangered_mounts", rc=1), "it is unknown whether rke2-killall.sh"),
        (fault("restore-guard", node="server-1"), FOLLOW_THE_RESTORE),
        (fault("database-mounted", node="server-1"), "env RKE2_DATA_DIR=/var/lib/rancher/rke2 /"),
    ],
)
def test_killall_is_advised_only_where_it_is_safe(lab, change, expected):
    damage = fault("start-fails", node=SERVER, etcd=DAMAGED)
    fix = " ".join(examine(lab, damage, fault("old-killall", node=SERVER), change).fix)
    assert expected in fix
    assert ("delete its Node" in fix) == ("RKE2_DATA_DIR" in expected)


@pytest.mark.thorough
@pytest.mark.parametrize("line", ["panic: freepages: failed to get all reachable pages", DAMAGED])
def test_a_member_that_runs_is_not_called_damaged(lab, line):
    stop = fault("server-stopped", node=SERVER)
    crash = fault("unit-logs", node=SERVER, journal=f"Starting rke2-server.service\n{line}")
    explanation = examine(lab, stop, crash)
    assert "etcd is running" in explanation.suspect
    assert "server/db" not in " ".join(explanation.fix)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("change", "missing"),
    [
        (reply(SERVER, "curl.*2381", rc=28), "this server's etcd is down"),
        (reply(SERVER, "curl.*2381", rc=127), "this server's etcd is down"),
        (reply(SERVER, "/dev/tcp", rc=1), "this node reaches the other servers"),
    ],
    ids=["etcd hangs", "etcd is not measured", "the ports are not measured"],
)
def test_rejoining_is_not_advised_without_its_measurements(lab, change, missing):
    fix = " ".join(examine(lab, fault("start-fails", node=SERVER, etcd=DAMAGED), change).fix)
    assert f"could not be confirmed that {missing}" in fix
    assert "delete its Node" not in fix


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("line", "suspect"),
    [("panic: error validating peerURLs", "a firewall"), (DAMAGED, "is damaged")],
    ids=["its effect", "another cause"],
)
def test_a_closed_port_comes_before_a_line(lab, line, suspect):
    closed = fault("port-closed", node="server-1", port=2379)
    explanation = examine(lab, fault("start-fails", node=SERVER, etcd=line), closed)
    assert suspect in explanation.suspect
    assert explanation.fix[0].startswith("Open the ports")
    assert "delete its Node" not in " ".join(explanation.fix)


@pytest.mark.thorough
def test_a_line_about_a_port_is_qualified_if_the_ports_are_open(lab):
    line = "failed to get CA certs: read: connection reset by peer"
    explanation = examine(lab, fault("start-fails", node=SERVER, journal=line))
    assert "although their ports are open" in explanation.suspect
    assert [step[:17] for step in explanation.fix] == ["Every tested port"]


@pytest.mark.parametrize(
    ("error", "result", "is_refuted"),
    [
        ("dial tcp 192.0.2.11:9345: i/o timeout", TcpResult.OPEN, True),
        ("dial tcp 192.0.2.11:9345: i/o timeout", TcpResult.TIMED_OUT, False),
        ("dial tcp 198.51.100.11:9345: i/o timeout", TcpResult.OPEN, False),
        ("too many learner members", TcpResult.OPEN, False),
    ],
    ids=["open", "closed", "another address", "no failed connection"],
)
def test_only_a_test_of_the_quoted_port_refutes_a_line(error, result, is_refuted):
    (line,) = reduce(journal=[zap("warn", "failed", error)])
    assert _is_refuted(line, {"192.0.2.11/9345": result}) is is_refuted


def test_a_line_about_the_peers_of_etcd_keeps_its_own_repair():
    (line,) = reduce(etcd=[zap("warn", "failed", "dial tcp 192.0.2.11:2380: i/o timeout")])
    assert line.cause.name == "etcd-peers-unreachable"
    assert not _is_refuted(line, {"192.0.2.11/2380": TcpResult.OPEN})


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("path", "expected"),
    [("/var/log/moved.log", "tail -n 100 /var/log/moved.log"), ("/a b;c", "not read (kubelet)")],
)
def test_a_moved_kubelet_log_is_followed(lab, path, expected):
    explanation = examine(
        lab,
        fault("start-fails", node=SERVER),
        set_line("kubelet-arg", f'["log-file={path}"]'),
        fault("file-on-host", host=SERVER, path="/var/log/moved.log", text=BAD_FLAG),
    )
    assert expected in " ".join(explanation.diagnose + explanation.examined)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("address", "is_suspected"), [("192.0.2.12", True), ("192.0.2.13", False), ("127.0.0.1", False)]
)
def test_a_kubeconfig_is_suspected_only_if_its_server_is_lost(lab, address, is_suspected):
    path = "/var/lib/rancher/rke2/agent/kubelet.kubeconfig"
    text = f"clusters:\n- cluster:\n    server: https://{address}:6443\n"
    kubeconfig = fault("file-on-host", host="agent-2", path=path, text=text)
    lab.apply(fault("start-fails", node=SERVER), kubeconfig)
    (explanation,) = examine_nodes(lab.cluster, lab.client, [lab.cluster.node("agent-2")])
    assert ("kubeconfig" in explanation.suspect) is is_suspected
