"""`rke2-acceptance network` as a whole: selection, plan, log, JSON, report, and killed runs."""

import json
import re

import msgspec
import pytest

from rke2_acceptance.cli import catalog
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.records.monitoring.network import NetworkResult
from selftests.drills.killed import lab_and_runners
from selftests.drills.runners import Kill
from selftests.drills.sandbox.test_interrupted_gates import list_runs_with_namespaces
from selftests.scenarios.replay import SCENARIOS
from selftests.session.suite import WETOPI, log_lines, suite

NETWORK = ("-m", "network")


@pytest.mark.thorough
@pytest.mark.parametrize("selection", [(), ("-m", "health"), ("-m", "not (drill or network)")])
def test_it_runs_only_when_selected(selection):
    result = suite(f"--inventory={WETOPI}", "--collect-only", "-q", *selection)
    assert result.status == 0, result.text
    assert "test_network.py" not in result.text


def test_explain_knows_the_test_and_its_codes(capsys):
    assert catalog.explain(["network.mtu"]) == 0
    meaning = "Small packets pass between pods, but packets as large as the pods' MTU are lost."
    assert meaning in " ".join(capsys.readouterr().out.split())
    assert catalog.list_items(["network"]) == 0
    assert "Pods reach pods" in capsys.readouterr().out


@pytest.mark.thorough
def test_the_plan_lists_exactly_the_changes_of_a_run(tmp_path):
    plan = suite("--lab", f"--reports={tmp_path}", "--plan", *NETWORK)
    result = suite("--lab", f"--reports={tmp_path}", *NETWORK)
    assert (plan.status, result.status) == (0, 0), plan.text + result.text
    assert "NETWORK: 6 nodes and 30 paths PASS over IPv4" in result.text
    lines = log_lines(tmp_path)
    run = lines[0]["run"].lower()
    sent = [line["step"].replace(run, "<run>") for line in lines if line.get("state") == "sending"]
    planned = re.findall(r"(?m)^  ! (.*?): ", plan.screen)
    assert ", ".join(planned).split(", ") == sent
    (record,) = (line for line in lines if line["kind"] == "check")
    assert (record["gate"], record["verdict"]) == ("network", "PASS")


@pytest.mark.thorough
def test_a_fault_gives_one_card_and_a_matrix(tmp_path):
    scenario = f"--scenario={SCENARIOS}/network/overlay-blocked.yaml"
    result = suite("--lab", f"--reports={tmp_path}", scenario, *NETWORK)
    assert result.status == 1
    assert re.findall(r"(?m)^(?:FAIL|UNKNOWN)  (\S+)", result.screen) == ["network.blocked"]
    assert re.search(
        r"(?ms)^  suspect .*^  fix .*^  observed .*^  re-run .*-m network", result.screen
    )
    (report,) = tmp_path.glob("lab/*-network.html")
    assert report.read_text().count('<td class="failed" title="rke-cp01 to rke-platform02') == 1


@pytest.mark.thorough
def test_json_on_a_discovered_cluster_ignores_the_webhook_of_health(tmp_path):
    result = suite(
        *("--lab", "--ssh=rke-cp01", f"--reports={tmp_path}", "--format=json", *NETWORK),
        RKE2_WEBHOOK_URL="not a URL",
    )
    assert result.status == 0, result.text
    document = msgspec.json.decode(result.screen, type=NetworkResult)
    assert (document.status, document.notes, len(document.matrix.paths)) == ("PASS", [], 30)
    assert [check["id"] for check in json.loads(result.screen)["checks"]] == ["network"]


@pytest.mark.thorough
def test_the_next_run_removes_what_a_killed_run_has_left(tmp_path):
    with lab_and_runners(tmp_path, phase=Phase.D2, nodes=6) as (lab, runners):
        # The steps create the namespace, the policy, the pods and the Services, and remove all.
        for step in (1, 2, 12, 19, 21):
            result = runners.run(*NETWORK, kill=Kill("network", step))
            assert result.status == -9, result.text
            assert set(list_runs_with_namespaces(lab)) <= {runners.last_run}
        result = runners.run(*NETWORK, kill=Kill("network", 19, "SIGINT"))
        assert result.status == 2, result.text
        assert list_runs_with_namespaces(lab) == []


@pytest.mark.thorough
def test_the_image_can_be_chosen_without_an_inventory(tmp_path):
    option = "--network-image=registry.example/missing:1"
    result = suite("--lab", "--ssh=rke-cp01", f"--reports={tmp_path}", option, *NETWORK)
    assert result.status == 1, result.text
    assert "`registry.example/missing:1`" in result.screen
    assert re.search(rf"(?m)^  re-run .*{option}", result.screen)


@pytest.mark.thorough
def test_an_invalid_image_is_refused():
    result = suite(f"--inventory={WETOPI}", "--plan", "--network-image=two words", *NETWORK)
    assert result.status == 4
    assert "--network-image: expected the name of an image" in result.text
