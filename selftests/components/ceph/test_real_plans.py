"""Each plan that was recorded from the real OpenTofu gets the expected verdict."""

import json

import pytest

from machines import tofu
from machines.tofu_cases import CASES
from rke2_acceptance.lab.components.ceph.tofu import build_plan_document
from selftests.components.ceph.real_plans import (
    PLANS_DIRECTORY,
    PRODUCTION,
    check_saved_plan,
    cluster,
    load_recording,
)
from selftests.lab.world import world_at

# These keys are removed from recordings.
OMITTED_KEYS = {"output_changes", "prior_state", "relevant_attributes", "timestamp"}


def load_recorded_plan(name="drift-of-addresses"):
    return json.loads((PLANS_DIRECTORY / f"{name}.json").read_text())["show"]["document"]


def get_gateway_change(document):
    (gateway,) = [
        resource
        for resource in document["resource_changes"]
        if resource["address"] == tofu.INVENTORY_VALUES["resource"]
    ]
    return gateway["change"]


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_each_plan_gets_the_expected_verdict(case):
    verdict, message = check_saved_plan(
        cluster(case, PRODUCTION), load_recording(PLANS_DIRECTORY / f"{case.name}.json")
    )
    assert (verdict, case.expected_text in message) == (case.verdict, True), message
    assert tofu.HYPERVISOR_PASSWORD not in message


def test_every_case_is_recorded_and_nothing_else():
    assert {path.stem for path in PLANS_DIRECTORY.iterdir()} == {case.name for case in CASES}


def test_the_planted_password_is_in_the_plan():
    assert tofu.HYPERVISOR_PASSWORD in json.dumps(load_recorded_plan())


def test_the_lab_plan_has_the_structure_of_a_real_one():
    real, simulated = load_recorded_plan(), build_plan_document(world_at("f"))
    assert set(simulated) == set(real) | OMITTED_KEYS
    assert simulated["format_version"] == real["format_version"]
    assert simulated["terraform_version"] == real["terraform_version"]
    for name in ("resource_drift", "resource_changes"):
        assert set(simulated[name][0]) == set(real[name][-1])
        assert set(simulated[name][0]["change"]) == set(real[name][-1]["change"])
    change, lab_change = get_gateway_change(real), get_gateway_change(simulated)
    assert lab_change["after_unknown"] == change["after_unknown"]
    for state in ("before", "after"):
        assert set(lab_change[state]) ^ set(change[state]) <= {"id"}
        assert [set(nic) for nic in lab_change[state]["network_device"]] == [
            set(nic) for nic in change[state]["network_device"]
        ]
    assert lab_change["after"]["network_device"][-1]["mac_address"] is None
    assert change["after"]["network_device"][-1]["mac_address"] is None


def test_a_plan_does_not_name_blocks_that_are_dynamic():
    """The NICs are dynamic blocks, but their drift still warns (see `drift-of-a-nic`)."""
    module = load_recorded_plan()["configuration"]["root_module"]["module_calls"]["vm"]["module"]
    assert "initialization" in module["resources"][0]["expressions"]
    assert "network_device" not in module["resources"][0]["expressions"]
