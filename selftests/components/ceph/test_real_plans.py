"""Plans of the real OpenTofu, as it told them, each with its right verdict."""

import json

import pytest

from machines import tofu
from machines.tofu_cases import CASES
from rke2_acceptance.lab.components.ceph import tofu_plan
from selftests.components.ceph.real_plans import FOLDER, PRODUCTION, cluster, decided, replayed
from selftests.lab.world import world_at

# What a recording lacks, and what only a failed check or drift adds.
CUT = {"output_changes", "prior_state", "relevant_attributes", "timestamp"}


def leg(name="drift-of-addresses"):
    return json.loads((FOLDER / f"{name}.json").read_text())["show"]["document"]


def of_gateway(document):
    (found,) = [
        each
        for each in document["resource_changes"]
        if each["address"] == tofu.INVENTORY_VALUES["resource"]
    ]
    return found["change"]


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_its_verdict_is_right(case):
    verdict, said = decided(cluster(case, PRODUCTION), replayed(FOLDER / f"{case.name}.json"))
    assert (verdict, case.expected_text in said) == (case.verdict, True), said
    assert tofu.HYPERVISOR_PASSWORD not in said


def test_every_case_is_recorded_and_nothing_else():
    assert {path.stem for path in FOLDER.iterdir()} == {case.name for case in CASES}


def test_what_is_planted_is_in_the_plan():
    assert tofu.HYPERVISOR_PASSWORD in json.dumps(leg())


def test_the_lab_tells_a_plan_as_the_real_one_does():
    real, ours = leg(), tofu_plan.build_plan_document(world_at("f"))
    assert set(ours) == set(real) | CUT
    assert ours["format_version"] == real["format_version"]
    assert ours["terraform_version"] == real["terraform_version"]
    for name in ("resource_drift", "resource_changes"):
        assert set(ours[name][0]) == set(real[name][-1])
        assert set(ours[name][0]["change"]) == set(real[name][-1]["change"])
    change, lab_change = of_gateway(real), of_gateway(ours)
    assert lab_change["after_unknown"] == change["after_unknown"]
    for state in ("before", "after"):
        assert set(lab_change[state]) ^ set(change[state]) <= {"id"}
        assert [set(nic) for nic in lab_change[state]["network_device"]] == [
            set(nic) for nic in change[state]["network_device"]
        ]
    assert lab_change["after"]["network_device"][-1]["mac_address"] is None
    assert change["after"]["network_device"][-1]["mac_address"] is None


def test_a_plan_does_not_name_blocks_that_are_dynamic():
    """The NICs are; drift of them counts all the same (`drift-of-a-nic`)."""
    module = leg()["configuration"]["root_module"]["module_calls"]["vm"]["module"]
    assert "initialization" in module["resources"][0]["expressions"]
    assert "network_device" not in module["resources"][0]["expressions"]
