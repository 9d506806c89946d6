"""Tests of F0.plan and F0.apply: which plans add the gateway's NIC and nothing else."""

import json
import re
from dataclasses import replace

import pytest

from rke2_acceptance.common.findings.attestations import Attestation
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.new_nic import (
    check_plan_adds_one_nic,
    get_attribute,
    list_plan_warnings,
    remove_attribute,
    require_attested_plan_digest,
    strip_unknown_values,
    summarize_tofu_plan,
)
from rke2_acceptance.components.ceph.tofu_plan import parse_tofu_plan
from rke2_acceptance.lab.components.ceph import tofu
from selftests.components.ceph.verdicts import get_verdict_or_warning
from selftests.components.world import wetopi
from selftests.lab.world import world_at

CLUSTER = replace(wetopi(), tofu=replace(wetopi().tofu, resource=tofu.GATEWAY_RESOURCE))
SHA = "ab" * 32


def build_plan(change=lambda _: None):
    document = tofu.build_plan_document(world_at("f"))
    change(document)
    return read(json.dumps(document))


def read(text):
    return parse_tofu_plan(text, "ops01:leg.tfplan", SHA)


def gateway(document):
    return document["resource_changes"][0]["change"]


def test_the_expected_plan_passes():
    assert check_plan_adds_one_nic(build_plan(), CLUSTER, "192.168.96.31") == ()
    facts = summarize_tofu_plan(build_plan(), CLUSTER)
    assert facts["sha256"] == SHA
    assert facts["address"] == "192.168.96.31/20"
    assert facts["cloud-init"] == "unchanged"
    assert "password" not in str(facts)


@pytest.mark.parametrize(
    ("variant", "message"),
    [
        ("destroys", 'destroys, replaces or forgets `module.vm["wetopi-ops01"]'),
        ("forgets", "destroys, replaces or forgets"),
        ("replaces", "is not updated in place"),
        ("first-nic", "NIC 0 of the gateway would change"),
        ("two-nics", "would have 4"),
        ("firewall", "`firewall` of the new NIC is `True`, must be `false`"),
        ("more-memory", "also changes `memory`"),
        ("other-address", "192.168.69.31/20 is not a usable address"),
    ],
)
def test_other_plans_fail(variant, message):
    plan_json = tofu.extract_plan_json(tofu.build_plan_file(world_at("f"), variant))
    assert plan_json is not None
    findings = check_plan_adds_one_nic(read(plan_json.decode()), CLUSTER, None)
    assert message in "; ".join(findings)


def test_cloud_init_may_get_the_allocated_address_and_no_other():
    plan_json = tofu.extract_plan_json(tofu.build_plan_file(world_at("f"), "cloud-init"))
    assert plan_json is not None
    plan = read(plan_json.decode())
    assert check_plan_adds_one_nic(plan, CLUSTER, None) == ()
    assert summarize_tofu_plan(plan, CLUSTER)["cloud-init"] == "192.168.96.31/20"
    other = read(plan_json.decode().replace('{"address":"192.168.96.31/20",', '{"address":"dhcp",'))
    assert "cloud-init" in check_plan_adds_one_nic(other, CLUSTER, None)[0]


def test_an_address_that_was_not_attested_fails():
    assert (
        "192.168.96.77 was attested"
        in check_plan_adds_one_nic(build_plan(), CLUSTER, "192.168.96.77")[0]
    )


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda d: d.update(errored=True), "incomplete .planning failed"),
        (lambda d: d.update(complete=False), "incomplete .* changes were deferred"),
        (lambda d: d.update(deferred_changes=[{"reason": "resource_config_unknown"}]),
         "some changes were deferred"),
        (lambda d: d.update(resource_changes=[]), "appears 0 times"),
        (lambda d: gateway(d)["after_unknown"].update(network_device=True), "known after"),
        (lambda d: gateway(d)["after_unknown"]["network_device"].__setitem__(0, True), "NIC 0"),
        (lambda d: d["variables"]["vms"].update(value={}), "give none as"),
    ],
)  # fmt: skip
def test_unknown_values_are_inconclusive(change, message):
    with pytest.raises(InconclusiveError, match=message):
        check_plan_adds_one_nic(build_plan(change), CLUSTER, None)


def test_an_incomplete_plan_that_destroys_fails():
    def change(document):
        document["errored"] = True
        document["resource_changes"][1]["change"]["actions"] = ["delete"]

    assert check_plan_adds_one_nic(build_plan(change), CLUSTER, None)


OTHER_ADDRESS = 'module.vms["wetopi-natgw01"].proxmox_virtual_environment_vm.vm[0]'


def move_gateway(address):
    """Return an edit that gives the gateway another resource address, and no VM ID."""

    def change(document):
        document["resource_changes"][0]["address"] = address
        gateway(document)["before"]["vm_id"] = None
        gateway(document)["after"]["vm_id"] = None
        document["resource_drift"] = []

    return change


@pytest.mark.parametrize("address", [OTHER_ADDRESS, "proxmox_virtual_environment_vm.gw"])
def test_a_gateway_at_another_address_is_suggested_but_not_checked(address):
    """The gateway resembles a resource by name, so the operator corrects only one line."""
    with pytest.raises(InconclusiveError) as error:
        check_plan_adds_one_nic(build_plan(move_gateway(address)), CLUSTER, None)
    text = str(error.value)
    assert (
        f"`{address}` looks like the gateway); next: if it is, set `tofu: {{resource: …}}`" in text
    )
    assert "wetopi.yaml" in text
    assert 'looked for `module.vm["wetopi-natgw01"].proxmox' in text


def test_the_plans_addresses_are_listed_if_none_resembles_the_gateway():
    def change(document):
        move_gateway("null_resource.a")(document)
        gateway(document)["before"] = gateway(document)["after"] = {"id": "1"}
        document["resource_changes"] *= 6
        document["resource_changes"][0]["change"]["actions"] = ["no-op"]

    with pytest.raises(InconclusiveError) as error:
        check_plan_adds_one_nic(build_plan(change), CLUSTER, None)
    assert "the plan contains `null_resource.a`, `module.vm" in str(error.value)
    assert " and 4 more); next: compare `tofu state list`" in str(error.value)


@pytest.mark.parametrize(
    ("actions", "verdict"),
    [
        (["no-op"], "UNKNOWN"),
        (["update"], "FAIL"),
        (["create"], "FAIL"),
        (["delete"], "FAIL"),
        (["delete", "create"], "FAIL"),
        (["create", "delete"], "FAIL"),
        (["forget"], "FAIL"),
        (["forget", "create"], "FAIL"),
    ],
)
def test_a_second_change_fails_even_if_the_gateway_is_not_found(actions, verdict):
    """Of two changes, at least one is not the gateway's, whatever the inventory says."""

    def change(document):
        move_gateway(OTHER_ADDRESS)(document)
        document["resource_changes"][1]["change"]["actions"] = actions

    assert (
        get_verdict_or_warning(lambda: check_plan_adds_one_nic(build_plan(change), CLUSTER, None))
        == verdict
    )


@pytest.mark.parametrize("actions", [["create"], ["no-op"]])
def test_a_single_change_is_the_gateways_only_if_it_is_an_update(actions):
    def change(document):
        move_gateway(OTHER_ADDRESS)(document)
        gateway(document)["actions"] = actions

    verdict = get_verdict_or_warning(
        lambda: check_plan_adds_one_nic(build_plan(change), CLUSTER, None)
    )
    assert verdict == ("FAIL" if actions == ["create"] else "UNKNOWN")


@pytest.mark.parametrize(
    ("attributes", "message"),
    [
        ({"vm_id": 8001}, "its vm_id is 8001, the gateway's is 8031"),
        ({"vm_id": None, "name": "wetopi-ops01"}, "its name is `wetopi-ops01`"),
        ({"vm_id": 8031, "name": "natgw"}, None),
        ({"vm_id": None, "name": None}, None),
    ],
)
def test_the_address_of_another_vm_is_inconclusive(attributes, message):
    def change(document):
        gateway(document)["before"].update(attributes)
        gateway(document)["after"].update(attributes)
        document["resource_drift"] = []

    if message is None:
        assert check_plan_adds_one_nic(build_plan(change), CLUSTER, None) == ()
        return
    with pytest.raises(InconclusiveError, match=re.escape(message)):
        check_plan_adds_one_nic(build_plan(change), CLUSTER, None)


def test_deposed_objects_are_destroyed():
    """An address appears twice if an earlier replacement left a deposed object."""

    def change(document):
        old = json.loads(json.dumps(document["resource_changes"][0]))
        old["deposed"], old["change"]["actions"] = "ab12cd34", ["delete"]
        old["change"]["after"] = None
        document["resource_changes"].append(old)

    assert "destroys" in check_plan_adds_one_nic(build_plan(change), CLUSTER, None)[0]


def test_data_sources_and_outputs_are_not_changes():
    def change(document):
        read = {"actions": ["read"], "before": None, "after": {}, "after_unknown": True}
        document["resource_changes"].append({"address": "data.x.y", "mode": "data", "change": read})
        document["output_changes"] = {"x": {"actions": ["delete"], "before": 1, "after": None}}

    assert check_plan_adds_one_nic(build_plan(change), CLUSTER, None) == ()


@pytest.mark.parametrize(
    ("nic", "verdict"),
    [
        ({"firewall": True}, "FAIL"),
        ({"firewall": None}, "FAIL"),
        ({"firewall": "false"}, "FAIL"),
        ({"bridge": "vmbr20"}, "FAIL"),
        ({"mac_address": "BC:24:11:00:02:09"}, "PASS"),
        ({"ipv4_address": "192.168.96.31/20"}, "PASS"),
        ({"ipv4_address": "192.168.96.32/20"}, "FAIL"),
    ],
)
def test_the_new_nic(nic, verdict):
    def change(document):
        gateway(document)["after"]["network_device"][-1].update(nic)

    assert (
        get_verdict_or_warning(lambda: check_plan_adds_one_nic(build_plan(change), CLUSTER, None))
        == verdict
    )


def test_an_import_fails():
    def change(document):
        document["resource_changes"][1]["change"]["importing"] = {"id": "8001"}

    assert "imports" in check_plan_adds_one_nic(build_plan(change), CLUSTER, None)[0]


def test_the_attestation_must_name_the_plans_digest():
    def attestation(text):
        return Attestation("F0.apply", text, "Ana", "2026-08-30T03:10:00Z")

    require_attested_plan_digest(attestation(f"applied {SHA.upper()}"), {"sha256": SHA})
    for text, fact in (
        ("applied", {"sha256": SHA}),
        ("cd" * 32, {"sha256": SHA}),
        (SHA[:12], {"sha256": SHA}),
        (SHA, None),
        (SHA, {}),
    ):
        with pytest.raises(InconclusiveError):
            require_attested_plan_digest(attestation(text), fact)


def test_attribute_helpers():
    tree = {"a": [{"b": [1, 2]}], "c": [{"d": 1}, {"d": 2}]}
    assert get_attribute(tree, ("a", "b")) == [1, 2]
    assert get_attribute(tree, ("c", "d")) is None
    assert get_attribute(tree, ("c", "1", "d")) == 2
    assert get_attribute({"a": True}, ("a", "b")) is True
    assert remove_attribute(tree, ("a", "b")) == {"a": [{}], "c": tree["c"]}
    assert strip_unknown_values({"x": 1, "y": None, "z": 2}, {"z": True}) == {"x": 1}


def test_an_ephemeral_resource_is_opened_and_changes_nothing():
    change = {"actions": ["open"], "before": None, "after": None, "after_unknown": {}}
    token = {"address": "ephemeral.random_password.token", "mode": "ephemeral", "change": change}
    plan = build_plan(lambda document: document["resource_changes"].append(token))
    assert check_plan_adds_one_nic(plan, CLUSTER, None) == ()
    assert summarize_tofu_plan(plan, CLUSTER) == summarize_tofu_plan(build_plan(), CLUSTER)


def summarize_variant(variant):
    plan_json = tofu.extract_plan_json(tofu.build_plan_file(world_at("f"), variant))
    return summarize_tofu_plan(read(plan_json.decode()), CLUSTER)


@pytest.mark.parametrize(
    ("variant", "expected"),
    [
        ("more-memory", True),
        ("two-nics", True),
        ("destroys", False),
        ("replaces", False),
        ("forgets", False),
        ("errored", False),
    ],
)
def test_the_facts_say_whether_a_rejected_plan_destroys_nothing(variant, expected):
    assert summarize_variant(variant)["destroys_nothing"] is expected


def test_a_change_of_cloud_init_warns_of_a_reboot_and_of_new_host_keys():
    reboot, host_keys = list_plan_warnings(summarize_variant("cloud-init"))
    assert "reboot the gateway" in reboot
    assert "SSH host keys" in host_keys
    assert list_plan_warnings(summarize_tofu_plan(build_plan(), CLUSTER)) == []
    assert list_plan_warnings(None) == []


@pytest.mark.parametrize("attributes", [{"network_device": []}, {"disk": [{"size": 8}]}])
def test_drift_warns_unless_the_plan_reverts_it(attributes):
    def drift(document):
        document["resource_drift"][0]["change"]["before"].update(attributes)

    def revert(document):
        drift(document)
        gateway(document)["after"].update(attributes)

    assert check_plan(build_plan(drift)) == "WARN"
    assert check_plan(build_plan(revert)) == "FAIL"


def check_plan(plan, resource=tofu.GATEWAY_RESOURCE):
    cluster = replace(CLUSTER, tofu=replace(CLUSTER.tofu, resource=resource))
    return get_verdict_or_warning(lambda: check_plan_adds_one_nic(plan, cluster, None))


def test_a_unique_vm_id_finds_the_gateway():
    assert check_plan(build_plan(), "") == "PASS"
    assert check_plan(build_plan(), OTHER_ADDRESS) == "WARN"
    larger = build_plan(lambda document: gateway(document)["after"].update(cpu=[{"cores": 64}]))
    assert check_plan(larger, "") == "FAIL"


@pytest.mark.parametrize(
    ("attributes", "action", "verdict"),
    [
        ({"vm_id": 8031}, "no-op", "PASS"),
        ({"vm_id": 8031}, "update", "FAIL"),
        ({"vm_id": 8031, "network_device": []}, "no-op", "UNKNOWN"),
    ],
)
def test_another_resource_with_the_gateways_vm_id(attributes, action, verdict):
    change = {"actions": [action], "before": attributes, "after": attributes}
    other = {"address": "other.resource", "mode": "managed", "change": change}
    plan = build_plan(lambda document: document["resource_changes"].append(other))
    assert check_plan(plan, "") == verdict
