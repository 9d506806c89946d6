"""The printed plan matches the commands that the embedded lab actually receives."""

import json
from dataclasses import replace

import pytest

from rke2_acceptance.procedures.gates import Phase
from selftests.components.world import wetopi
from selftests.drills.plans import Block, blocks, differences
from selftests.passed import pass_all_before
from selftests.session.suite import log_lines, suite, verdicts

ALL = "gate_b or gate_c or destructive"


class PlaceholderValues:
    """The values that the plan's placeholders had, according to the log of the run."""

    def __init__(self, log):
        steps = [line for line in log if line["kind"] == "step"]
        begun = {line["gate"]: line["host"] for line in steps if line["step"] == "begin"}
        (p2,) = (line for line in log if line["kind"] == "gate" and line["gate"] == "P2")
        self._clocks = next(step["clocks"] for step in steps if step["step"] == "begin the restore")
        self._words = {
            "<run>": log[-1]["run"],
            "<vip-owner>": begun["C.5"],
            "<target>": begun["C.6"],
            "<snapshot>": p2["facts"]["snapshot"]["name"],
        }

    def fill(self, block):
        return replace(block, sent=frozenset(map(self._filled, block.sent)))

    def _filled(self, text):
        for word, value in self._words.items():
            text = text.replace(word, value)
        return text.replace("<epoch>", str(self._clocks.get(text.partition(" ")[0]))).lower()


def commands(reports):
    """Return the commands that the lab's hosts ran, in the order in which they finished."""
    (log,) = (reports / ".lab" / "runs").glob("*/commands.jsonl")
    lines = [json.loads(line) for line in log.read_text("utf-8").splitlines()]
    assert all(line["known"] for line in lines)
    sent = (f"{line['host']} $ {line['command']}" for line in lines)
    return [command.lower() for command in sent if "$ GET " not in command]


def is_command(sent):
    return " $ " in sent


def connections(log, gate):
    """Return the TCP and HTTP requests in a gate's evidence."""
    (line,) = (entry for entry in log if entry["kind"] == "gate" and entry["gate"] == gate)
    names = {str(node.address): node.name for node in wetopi().nodes}
    requests = {
        (names.get(entry["host"], entry["host"]), *entry["request"].split(" "))
        for entry in line["evidence"]
        if "request" in entry
    }
    return {
        f"bastion -> tcp {host}:{target}"
        if method == "TCP"
        else f"bastion -> https://{host} get {target}"
        for host, method, target in requests
    }


@pytest.mark.thorough
def test_the_sent_commands_match_the_plan(tmp_path):
    planned = suite("--plan", "--lab", f"--reports={tmp_path / 'plan'}", "-m", ALL)
    assert planned.status == 0, planned.text
    assert "depend on the results" not in planned.text
    assert not (tmp_path / "plan" / "lab").exists()
    reports = pass_all_before(tmp_path / "run", Phase.B)
    result = suite("--lab", f"--reports={reports}", "-m", ALL, "--authorize=ada")
    assert result.status == 0, result.text
    assert set(verdicts(reports).values()) == {"PASS", "ATTESTED"}
    log = log_lines(reports)
    placeholders = PlaceholderValues(log)
    plan = [placeholders.fill(block) for block in blocks(planned.text)]
    assert "(B.7, B.8: re-run first if nodes have joined since they passed)" in planned.text
    repeated = frozenset(
        f"{request['host']} $ {request.get('command')}".lower()
        for line in log
        if line.get("gate") in {"B.7", "B.8"}
        for request in line["evidence"]
    )
    first_drill = next(number for number, block in enumerate(plan) if block.section == "C.5")
    plan.insert(first_drill, Block("B", repeated, "only if nodes have joined", -1))
    # B.2 and C.3 ask this through testinfra, so the plan describes it in words.
    assert "the test reads on rke-cp01: whether keepalived is active" in planned.text
    ran = [
        line for line in commands(reports) if not line.endswith("$ systemctl is-active keepalived")
    ]
    assert differences([block.only(is_command) for block in plan], ran) == []
    names = {str(node.address): node.name for node in wetopi().nodes}
    for gate in ("C.5", "C.6", "F6-2", "F6-3", "F6-2R"):
        sent = [request for block in plan if block.section == gate for request in block.sent]
        wanted = {request.partition(" (")[0] for request in sent if not is_command(request)}
        for address, name in names.items():
            wanted = {request.replace(f" {address}:", f" {name}:") for request in wanted}
        assert connections(log, gate) == wanted, gate


A, B, C, D = ("host $ a", "host $ b", "host $ c", "host $ d")
PLAN = [
    Block("X", frozenset({A, B})),
    Block("X", frozenset({C}), "repeat until it passes", 1),
    Block("X", frozenset({D}), "repeat until it passes", 1),
    Block("X", frozenset({B}), "only if asked", 2),
    Block("X", frozenset({A}), "", 3),
]
WAIT = [
    Block("X", frozenset({A})),
    Block("X", frozenset({B, C}), "only if A says no, repeat until it passes", 1),
    Block("X", frozenset({D}), "", 2),
]


@pytest.mark.thorough
def test_no_peer_moves_its_database_before_the_copy_is_verified_again(tmp_path):
    """The snapshots are in the directory that is moved, so the off-node copy must be intact.

    The drill itself never deletes any part of a database.
    """
    planned = suite("--plan", "--lab", f"--reports={tmp_path}", "--gate=F6-3")
    sent = [sorted(block.sent) for block in blocks(planned.text) if block.section == "F6-3"]
    order = [command for block in sent for command in block]
    reset = next(index for index, command in enumerate(order) if "--unit=rke2-reset-" in command)
    moves = [index for index, command in enumerate(order) if "seal.sh lift" in command][1:]
    assert len(moves) == 2
    for after, move in zip([reset, moves[0]], moves, strict=True):
        proofs = [command for command in order[after:move] if "sha256sum" in command]
        assert {command.partition(" $ ")[0] for command in proofs} == {"rke-cp01", "wetopi-ops01"}
    assert not [command for command in order if " rm -" in command and "server/db" in command]


@pytest.mark.parametrize(
    "sent", ["ABCDA", "BACDA", "ABCDBA", "ABCDCDA", "ABCCDA", "ABCDCCDBA"], ids=str
)
def test_repeats_and_conditions_are_no_differences(sent):
    assert differences(PLAN, [f"host $ {command.lower()}" for command in sent]) == []


@pytest.mark.parametrize("sent", ["AD", "ABCD", "ACBCBD", "ABCBCCBD"], ids=str)
def test_a_wait_that_may_not_be_needed_is_repeated_as_often_as_it_takes(sent):
    assert differences(WAIT, [f"host $ {command.lower()}" for command in sent]) == []


@pytest.mark.parametrize(
    "sent", ["ABCD", "ACDA", "ABDA", "ABCA", "ABDCA", "ABCDAA", "ABCDBBA", "CABDA"], ids=str
)
def test_missing_or_reordered_commands_are_differences(sent):
    assert differences(PLAN, [f"host $ {command.lower()}" for command in sent])
