"""An inventory whose gateway is a resource of OpenTofu's built-in provider."""

import pytest

from machines import tofu, tofu_builtin
from rke2_acceptance.cluster.inventory import loader as inventory_file
from selftests.components.ceph.real_plans import PLANS_DIRECTORY, check_saved_plan, load_recording


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        (
            (tofu_builtin.GATEWAY_RESOURCE, tofu_builtin.NICS_ATTRIBUTE_PATH),
            ("PASS", "192.168.96.31/20"),
        ),
        (
            (tofu_builtin.GATEWAY_RESOURCE, "network_device"),
            ("UNKNOWN", "no list of NICs at `network_"),
        ),
        ((tofu_builtin.GATEWAY_RESOURCE, "input"), ("UNKNOWN", "no list of NICs at `input`")),
        (
            (tofu_builtin.GATEWAY_RESOURCE, "input.cores"),
            ("UNKNOWN", "no list of NICs at `input.cores`"),
        ),
        (
            ("terraform_data.other", tofu_builtin.NICS_ATTRIBUTE_PATH),
            ("UNKNOWN", "appears 0 times in"),
        ),
        (("terraform_data.rendered", tofu_builtin.NICS_ATTRIBUTE_PATH), ("FAIL", "also changes")),
    ],
)
def test_the_gateway_can_be_a_resource_of_the_built_in_provider(
    tmp_path, inventory_text, settings, expected
):
    resource, nics = settings
    tofu_section = {**tofu.INVENTORY_VALUES, "resource": resource, "nics": nics}
    del tofu_section["ip_config"]
    lines = [line for line in inventory_text.splitlines() if not line.startswith("tofu: ")]
    assert len(lines) == len(inventory_text.splitlines()) - 1
    path = tmp_path / "builtin.yaml"
    path.write_text("\n".join([*lines, f"tofu: {tofu_section}", ""]))
    verdict, output = check_saved_plan(
        inventory_file.load_inventory(path), load_recording(PLANS_DIRECTORY / "builtin.json")
    )
    assert (verdict, expected[1] in output) == (expected[0], True), output
