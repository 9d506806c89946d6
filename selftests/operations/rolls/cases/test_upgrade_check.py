"""`upgrade check` reports everything at once, and neither opens nor changes a roll."""

import json

import pytest

from rke2_acceptance.cli.rolls import to_pytest_arguments
from rke2_acceptance.session.rolls.procedure import load_procedure
from rke2_acceptance.session.rolls.readiness import GENERAL_GATES, TARGET_GATES
from selftests.operations.rolls.cases.player import CLUSTERS
from selftests.session.suite import suite

BEFORE = "upgrade before --to=v1.36.4+rke2r1"


def config_line(node, text):
    return {"config-line": {"node": node, "key": text.partition(":")[0], "text": text}}


def list_events(directory):
    return sorted(path.name for path in directory.glob("reports/.*/rolls/*/*.json"))


def run(tmp_path, command, *arguments):
    options = ("--lab", f"--lab-inventory={CLUSTERS / 'ha.yaml'}", f"--reports={tmp_path}/reports")
    return suite(*to_pytest_arguments(command, ["check", *arguments]), *options)


@pytest.mark.thorough
def test_every_blocker_and_the_path_are_reported_at_once(player, tmp_path):
    faults = [
        {"rke2-version": "v1.35.4+rke2r1"},
        {"etcd-version": "3.6.7"},
        config_line("server-1", "ingress-controller: ingress-nginx"),
        config_line("server-2", "cluster-cidr: 10.99.0.0/16"),
        config_line("server-3", "token: a-planted-password"),
    ]
    gates = ("target", "etcd-version", "configuration", "rejoin", "target-settings")
    story = {
        "cluster": "ha",
        "with": {"faults": faults},
        "then": ["upgrade check --to=v1.37.1+rke2r1"],
        "stops": {f"before.{name}": "FAIL" for name in gates},
        "says": [
            "v1.35.4+rke2r1 -> the latest v1.36, at least v1.36.8+rke2r1 -> v1.37.1+rke2r1",
            "10.99.0.0/16",
            "`traefik`",
            "--accept='before.rejoin=server-3: REASON'",
        ],
    }
    player.play(story, tmp_path)
    assert not list_events(tmp_path)
    for path in tmp_path.glob("reports/[!.]*/**/*"):
        assert path.is_dir() or b"a-planted-password" not in path.read_bytes()


@pytest.mark.thorough
def test_an_open_roll_supplies_the_target_and_is_left_alone(player, tmp_path):
    story = {
        "cluster": "ha",
        "setup": [BEFORE, "pass server-1", "upgrade next server-2"],
        "then": ["upgrade check"],
        "says": ["A roll is open", "server-2 are not checked", "-> v1.36.4+rke2r1"],
    }
    player.play(story, tmp_path)
    (log,) = tmp_path.glob("reports/*/apply-log.jsonl")
    lines = [json.loads(line) for line in log.read_text().splitlines()]
    of_check = [line for line in lines if line["run"] == lines[-1]["run"]]
    assert not any(line.get("instance") or line.get("roll_events") for line in of_check)


@pytest.mark.thorough
def test_one_login_is_enough(tmp_path):
    ended = run(tmp_path, "upgrade", "--ssh=server-1")
    assert ended.status == 0, ended.screen
    assert "RKE2 v1.36.3+rke2r1 runs on" in ended.text
    assert "no target was named" in ended.text


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("fault", "advice"),
    [
        ({"api-refused": "server-1"}, "journalctl -u rke2-server"),
        ("admin-certificate-expired", "RKE2 renews an expired certificate"),
        ("sudo-asks", "--ask-sudo-password"),
    ],
)
def test_nothing_is_claimed_about_a_cluster_that_was_not_discovered(tmp_path, fault, advice):
    scenario = tmp_path / "scenario.yaml"
    scenario.write_text(json.dumps({"name": "test", "faults": [fault]}))
    ended = run(tmp_path, "upgrade", "--ssh=server-1", f"--scenario={scenario}")
    assert ended.status == 1, ended.screen
    assert advice in ended.text
    for claim in (" PASS ", "has no agents", "only etcd member", "quorum"):
        assert claim not in ended.text


@pytest.mark.thorough
def test_the_plan_has_no_change_and_no_snapshot(tmp_path):
    ended = run(tmp_path, "upgrade", "--to=v1.37.1+rke2r1", "--plan")
    assert ended.status == 0, ended.screen
    assert "before.configuration" in ended.text
    assert "before.snapshot" not in ended.text
    assert "record the decision" not in ended.text


def test_every_gate_that_it_names_exists():
    declared = {declared.gate.id for declared in load_procedure().list_gates()}
    assert declared >= GENERAL_GATES | TARGET_GATES


@pytest.mark.thorough
def test_maintenance_points_to_the_upgrade_command(tmp_path):
    ended = suite(*to_pytest_arguments("maintenance", ["check"]), f"--reports={tmp_path}")
    assert ended.status == 4
    assert "upgrade check" in ended.screen


@pytest.mark.thorough
@pytest.mark.parametrize("is_forbidden", [False, True])
def test_the_cluster_is_called_ready_only_if_everything_was_checked(tmp_path, is_forbidden):
    faults = [{"rke2-version": "v1.33.9+rke2r1"}]
    if is_forbidden:
        faults.append({"api-forbids": {"request": "GET .*customresourcedefinitions.*"}})
    scenario = tmp_path / "role.yaml"
    scenario.write_text(json.dumps({"name": "role", "faults": faults}))
    ended = run(tmp_path, "upgrade", "--to=v1.33.10+rke2r1", f"--scenario={scenario}")
    text = " ".join(ended.screen.split())
    assert ended.status == 0, ended.screen
    assert ("Not checked: before.stored-versions" in text) == is_forbidden
    assert ("The cluster is ready" in text) != is_forbidden
