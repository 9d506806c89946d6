"""What the servers observe of a failed node is part of its explanation."""

import pytest

from rke2_acceptance.cluster.queries.known_causes import Log
from rke2_acceptance.components.nodes.journal import LogEntry
from rke2_acceptance.operations.diagnosis.examination.examine import examine_nodes
from rke2_acceptance.operations.diagnosis.examination.other_end import reduce_refusals
from selftests.operations.health.harness import fault
from selftests.operations.rolls.harness import serve_roll

CLIENT = ["agent-2", "192.0.2.22"]
NOW = 1000.0
REFUSED = (
    'level=error msg="Sending HTTP/1.1 500 response to 192.0.2.22:4711: the gearbox is jammed"'
)
WEBHOOK = REFUSED.replace(
    "the gearbox is jammed",
    r"failed calling webhook \"rancher.cattle.io.secrets\": no endpoints available",
)
WRONG_SOURCE = (
    '{"level":"warn","msg":"rejected connection on peer endpoint","remote-addr":"10.9.9.9:4711",'
    '"ip-addresses":["192.0.2.22"],"error":"tls: 10.9.9.9 does not match any of DNSNames"}'
)
BAD_GATEWAY = (
    'level=error msg="Sending HTTP/1.1 502 response to 127.0.0.1:4711: '
    'dial tcp 192.0.2.22:10250: i/o timeout"'
)
PASSWORD = 'level=info msg="Waiting to retrieve agent configuration: Node password rejected"'
DAMAGED = '{"level":"fatal","msg":"discovery failed","error":"walpb: crc mismatch"}'


@pytest.mark.parametrize(
    ("log", "text", "age", "is_quoted"),
    [
        (Log.JOURNAL, REFUSED, 0, True),
        (Log.JOURNAL, "unable to verify password for node agent-2: hash does not match", 0, True),
        (Log.ETCD, WRONG_SOURCE, 0, True),
        (Log.JOURNAL, REFUSED, 900, False),
        (Log.JOURNAL, REFUSED.replace(".22:", ".222:"), 0, False),
        (Log.JOURNAL, "unable to verify password for node agent-20: hash does not match", 0, False),
        (Log.JOURNAL, "Sending HTTP 502 response to 127.0.0.1:1: dial 192.0.2.22:10250", 0, True),
        (Log.JOURNAL, "TLS handshake error from 192.0.2.22:1: EOF", 0, False),
        (Log.JOURNAL, "TLS handshake error from 192.0.2.22:1: remote error: tls: bad", 0, False),
        (Log.ETCD, "dial tcp 192.0.2.22:2380: connect: connection refused", 0, False),
    ],
)
def test_only_a_recent_refusal_of_that_node_is_quoted(log, text, age, is_quoted):
    lines = reduce_refusals(log, [LogEntry(NOW - age, text)], CLIENT, NOW - 300)
    assert bool(lines) is is_quoted


def test_failed_requests_to_a_node_do_not_hide_its_refusal():
    entries = [LogEntry(NOW, REFUSED), LogEntry(NOW, BAD_GATEWAY)]
    (line,) = reduce_refusals(Log.JOURNAL, entries, CLIENT, NOW - 300)
    assert "gearbox" in line.quote


@pytest.fixture(scope="module")
def shared_lab(tmp_path_factory):
    with serve_roll(tmp_path_factory.mktemp("lab"), example="load-balancer") as lab:
        yield lab


@pytest.fixture
def examine(shared_lab):
    def run(name, *changes):
        shared_lab.reset()
        shared_lab.client.clear_cache()
        shared_lab.apply(*changes)
        cluster = shared_lab.cluster
        (explanation,) = examine_nodes(cluster, shared_lab.client, [cluster.node(name)])
        return explanation

    return run


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("own", "of_server", "suspect"),
    [
        ("", REFUSED, "server-1 refuses this node with the quoted error"),
        (PASSWORD, WEBHOOK, "server-1 refuses this node: an admission webhook"),
        ("Error: unknown flag: --old", WEBHOOK, "flag"),
    ],
)
def test_a_servers_reason_is_suspected_unless_the_node_has_its_own(
    examine, own, of_server, suspect
):
    explanation = examine(
        "agent-2",
        fault("start-fails", node="agent-2", journal=own),
        fault("unit-logs", node="server-1", journal=of_server),
    )
    assert suspect in explanation.suspect
    assert any(line.startswith("journal of server-1: ") for line in explanation.logged)


@pytest.mark.thorough
def test_a_port_that_is_blocked_towards_the_node_is_found_and_withholds_a_rejoin(examine):
    blocked = fault("port-closed", node="server-2", port=2380)
    explanation = examine("server-2", fault("start-fails", node="server-2"), blocked)
    assert "its port 2380 is blocked for server-1, server-3" in explanation.examined
    assert "firewall" in explanation.suspect
    explanation = examine("server-2", fault("start-fails", node="server-2", etcd=DAMAGED), blocked)
    assert "delete its Node" not in " ".join(explanation.fix)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("changes", "is_quoted", "suspect"),
    [
        ([], True, "server-1 cannot connect to this node's port 10250"),
        ([fault("start-fails", node="agent-2")], True, ""),
        ([fault("start-fails", node="agent-2", journal=PASSWORD)], False, "another password"),
    ],
)
def test_a_failed_request_is_suspected_only_if_the_node_runs(examine, changes, is_quoted, suspect):
    explanation = examine(
        "agent-2", *changes, fault("unit-logs", node="server-1", journal=BAD_GATEWAY)
    )
    assert ("502 response" in " ".join(explanation.logged)) is is_quoted
    assert suspect in explanation.suspect
    assert bool(explanation.suspect) is bool(suspect)
    assert ("server-1" in explanation.hosts) is is_quoted
