"""What a phase asks for before its first gate."""

from rke2_acceptance.gates import GATES
from rke2_acceptance.queries.requests import HostCommand, is_secret
from rke2_acceptance.session.batch import list_gate_requests, list_prefetch_requests
from selftests.components.world import wetopi


def test_what_is_secret_is_not_read_before_its_own_gate():
    cluster = wetopi()
    secret = {
        gate.id: [each for each in list_gate_requests(gate, None, cluster) if is_secret(each)]
        for gate in GATES
    }
    assert {"0.5", "F0.plan"} <= {gate for gate, asked in secret.items() if asked}
    for gate in GATES:
        ahead = list_prefetch_requests(gate, None, cluster)
        assert not any(map(is_secret, ahead))
        assert len(ahead) + len(secret[gate.id]) == len(list_gate_requests(gate, None, cluster))


def test_no_question_of_phase_0_reads_the_token():
    cluster = wetopi()
    path = str(cluster.controller["node_token"])
    asked = [
        each.command
        for gate in GATES
        for each in list_gate_requests(gate, None, cluster)
        if isinstance(each, HostCommand) and path in each.command
    ]
    assert asked
    counting = ("stat -c ", "wc -lc < ", "head -c 32 ", "GIT_GRAFT_FILE=/dev/null git ")
    assert all(each.startswith(counting) for each in asked)
    assert all("| grep -c" in each for each in asked if each.startswith("head"))
