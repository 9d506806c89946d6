"""Tests of gate 0.5: the rendered Ansible inventory is parsed as Ansible parses a file."""

import json
from contextlib import suppress
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.host.files import FileStat
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.preconditions.ansible_hosts import (
    RenderedInventory,
    check_ansible_inventory,
    list_ansible_warnings,
    parse_ansible_hosts,
)
from selftests.components.fuzzing import quick
from selftests.components.world import wetopi

PRIVATE = FileStat(0o600, "ada", "ada", "regular file")
CLUSTER = wetopi()
JUMP = f"-o ProxyJump={CLUSTER.bastion.user}@{CLUSTER.bastion.address}"
LOCAL = {"ansible_connection": "local", "ansible_become": False}


def vms():
    gateway = CLUSTER.gateway
    assert gateway is not None
    addresses = {node.name: node.address for node in CLUSTER.nodes}
    hosts = {
        name: {"ansible_host": str(address), "ansible_ssh_common_args": JUMP}
        for name, address in {**addresses, gateway.name: gateway.address}.items()
    }
    return hosts | {CLUSTER.bastion.name: {"ansible_host": CLUSTER.bastion.address}}


def grouped(hosts):
    return json.dumps({"all": {"hosts": {**hosts, "localhost": LOCAL}}})


def by_group(hosts):
    platform = {name: variables for name, variables in hosts.items() if "platform" in name}
    rest = {name: variables for name, variables in hosts.items() if name not in platform}
    return json.dumps(
        {
            # Ansible ignores `_meta` in a static file.
            "_meta": {"hostvars": {"rke-cp01": {"ansible_host": "10.72.0.99"}}},
            "rke_platform": {"hosts": platform},
            "rest": {"hosts": rest},
            "ungrouped": {"hosts": {"localhost": LOCAL}},
        }
    )


def findings(text, facts=PRIVATE):
    return "; ".join(
        check_ansible_inventory(
            RenderedInventory("hosts.json", facts, parse_ansible_hosts(text)), CLUSTER
        )
    )


def warnings(text):
    inventory = RenderedInventory("hosts.json", PRIVATE, parse_ansible_hosts(text))
    return "; ".join(list_ansible_warnings(inventory, CLUSTER))


def inconclusive_reason(text):
    with pytest.raises(InconclusiveError) as caught:
        findings(text)
    return str(caught.value)


@pytest.mark.parametrize("form", [grouped, by_group])
def test_both_forms_are_read(form):
    assert findings(form(vms())) == ""


def test_the_format_of_inventory_scripts_is_rejected():
    """Ansible accepts `_meta` and lists only from an executable, which mode 600 rules out."""
    meta = {"hostvars": {**vms(), "localhost": LOCAL}}
    with pytest.raises(ParseError, match="has no hosts"):
        findings(json.dumps({"_meta": meta}))
    with pytest.raises(ParseError, match=r"got `array` - at `\$.hosts`"):
        findings(json.dumps({"_meta": meta, "all": {"hosts": [*vms(), "localhost"]}}))
    with pytest.raises(ParseError, match=r"got `array` - at `\$.children`"):
        findings(json.dumps({"all": {"children": ["rke_platform"]}}))
    output = findings(json.dumps({"_meta": meta, "all": {"hosts": dict.fromkeys(vms())}}))
    assert "rke-cp01 has address nothing" in output


def test_conflicting_groups_follow_ansibles_precedence():
    """The deepest group wins, then the one with the highest priority, then the last by name."""

    def inventory(first, second, **second_variables):
        hosts = vms()
        del hosts["rke-cp01"]["ansible_ssh_common_args"]
        groups = {
            name: {"vars": {"ansible_ssh_common_args": jump}, "hosts": {"rke-cp01": None}}
            for name, jump in (("a_group", first), ("b_group", second))
        }
        groups["b_group"]["vars"] |= second_variables
        return json.dumps({"all": {"hosts": {**hosts, "localhost": LOCAL}, "children": groups}})

    wrong_jump = JUMP.replace("ubuntu", "root")
    assert findings(inventory(wrong_jump, JUMP)) == ""
    assert "jump through `root@" in findings(inventory(JUMP, wrong_jump))
    assert findings(inventory(JUMP, wrong_jump, ansible_group_priority=-1)) == ""
    assert "jump through" in findings(inventory(JUMP, wrong_jump, ansible_group_priority="10"))


def test_a_group_is_as_deep_as_its_longest_line_of_parents():
    hosts = vms()
    del hosts["rke-cp01"]["ansible_ssh_common_args"]

    def leaf(jump):
        return {"vars": {"ansible_ssh_common_args": jump}, "hosts": {"rke-cp01": None}}

    inventory = {
        "all": {"hosts": {**hosts, "localhost": LOCAL}},
        **{name: {"children": {"many": None}} for name in ("p1", "p2", "p3")},
        "many": leaf(JUMP.replace("ubuntu", "root")),
        "p4": {"children": {"p5": {"children": {"deep": leaf(JUMP)}}}},
    }
    assert findings(json.dumps(inventory)) == ""


def test_groups_that_are_their_own_children_are_refused():
    with pytest.raises(ParseError, match="its own descendant"):
        findings(json.dumps({"a": {"hosts": {"x": None}, "children": {"b": {"children": "a"}}}}))


def test_a_group_hides_the_host_of_its_name():
    """Ansible resolves `hosts: rke-cp01` to the group of that name, even if a host has it too."""
    inventory = {
        "all": {"hosts": {**vms(), "localhost": LOCAL}},
        "rke-cp01": {"hosts": {"rke-cp02": None}},
    }
    assert "a play for rke-cp01 runs on `rke-cp02`" in findings(json.dumps(inventory))
    inventory["rke-cp01"] = {
        "children": {"others": {"hosts": {"rke-cp01": None, "rke-cp03": None}}}
    }
    assert "runs on `rke-cp01`, `rke-cp03`" in findings(json.dumps(inventory))
    inventory["rke-cp01"] = {}
    assert "a play for rke-cp01 runs on nothing" in findings(json.dumps(inventory))
    inventory["rke-cp01"] = {"hosts": {"rke-cp01": None}}
    assert findings(json.dumps(inventory)) == ""


def test_templated_variables_are_inconclusive():
    hosts = vms()
    hosts["rke-cp01"] |= {"ansible_host": "{{ addresses['rke-cp01'] }}"}
    assert "ansible_host of rke-cp01 is a template" in inconclusive_reason(grouped(hosts))
    hosts["rke-cp02"] |= {"ansible_host": "10.72.0.99"}
    assert "rke-cp02 has address" in findings(grouped(hosts))


def test_a_template_only_warns_if_the_address_and_the_jump_host_are_known():
    everywhere = {"ansible_ssh_extra_args": "-o LogLevel={{ level }}", "ansible_become": "{{ no }}"}
    inventory = {"all": {"vars": everywhere, "hosts": {**vms(), "localhost": LOCAL}}}
    assert findings(json.dumps(inventory)) == ""
    assert "ansible_become, ansible_ssh_extra_args" in warnings(json.dumps(inventory))
    server = inventory["all"]["hosts"]["rke-cp01"]
    server["ansible_host"] = "10.72.0.99"
    assert "rke-cp01 has address" in findings(json.dumps(inventory))
    del server["ansible_ssh_common_args"]
    message = inconclusive_reason(json.dumps(inventory))
    assert "ansible_ssh_extra_args of rke-cp01" in message
    assert "of localhost" not in message


def test_host_variables_override_group_variables():
    hosts = vms()
    for name in ("rke-platform01", "rke-platform02", "rke-platform03"):
        del hosts[name]["ansible_ssh_common_args"]
    inventory = {
        "all": {
            "vars": {"ansible_ssh_common_args": "-o ProxyJump=nobody@203.0.113.9"},
            "hosts": {**hosts, "localhost": LOCAL},
            "children": {
                "rke_platform": {
                    "vars": {"ansible_ssh_common_args": JUMP},
                    "hosts": {name: None for name in hosts if "platform" in name},
                }
            },
        }
    }
    assert findings(json.dumps(inventory)) == ""


@pytest.mark.parametrize(
    ("name", "change", "message"),
    [
        ("rke-cp01", {"ansible_host": "10.72.0.210"}, "has address"),
        # The older name, which Ansible reads last.
        ("rke-cp01", {"ansible_ssh_host": "10.72.0.22"}, "has address `10.72.0.22`"),
        ("rke-cp01", {"ansible_ssh_host": None}, ""),
        ("rke-cp01", {"ansible_host": "10.72.0.22", "ansible_ssh_host": "10.72.0.21"}, ""),
        ("rke-cp01", {"ansible_host": 10}, "has address `10`"),
        ("rke-cp01", {"ansible_port": 22}, ""),
        ("rke-cp01", {"ansible_port": "22"}, ""),
        ("rke-cp01", {"ansible_port": 22.0}, ""),
        ("rke-cp01", {"ansible_port": "22.0"}, ""),
        ("rke-cp01", {"ansible_port": 2222.0}, "has port `2222`, must be 22"),
        ("rke-cp01", {"ansible_port": 22.5}, "has port `22.5`, must be 22"),
        ("rke-cp01", {"ansible_port": True}, "has port `True`, must be 22"),
        ("rke-cp01", {"ansible_port": [22]}, "has port `[…]`, must be 22"),
        ("rke-cp01", {"ansible_connection": ["local"]}, "must be ssh"),
        ("rke-cp01", {"ansible_host": 10.72}, "has address `10.72`"),
        ("rke-cp01", {"ansible_port": "2222"}, "has port `2222`, must be 22"),
        ("rke-cp01", {"ansible_port": 22, "ansible_ssh_port": 2222}, "has port `2222`"),
        ("wetopi-ops01", {"ansible_port": 2222}, "has port `2222`"),
        ("rke-cp01", {"ansible_ssh_common_args": ""}, "not reached through"),
        ("rke-cp01", {"ansible_ssh_common_args": JUMP + "1"}, "not reached through"),
        ("rke-cp01", {"ansible_ssh_common_args": JUMP.replace("ubuntu", "root")}, "not reached"),
        (
            "rke-cp01",
            {"ansible_ssh_common_args": f"-o ProxyCommand='ssh -W %h:%p {JUMP.split('=')[1]}'"},
            "",
        ),
        ("rke-cp01", {"ansible_ssh_args": "-o ProxyJump=root@203.0.113.9"}, "jump through `root@"),
        ("rke-cp01", {"ansible_ssh_extra_args": "-o ProxyJump=root@203.0.113.9"}, ""),
        ("rke-cp01", {"ansible_connection": "local"}, "ansible_connection `local`, must be ssh"),
        ("rke-cp01", {"ansible_connection": "paramiko_ssh"}, "must be ssh"),
        ("rke-cp01", {"ansible_connection": "ssh"}, ""),
        ("wetopi-ops01", {"ansible_connection": "local"}, "must be ssh"),
        ("wetopi-ops01", {"ansible_host": "10.72.0.10"}, ""),
    ],
)
def test_each_vm_is_reached_through_the_bastion(name, change, message):
    hosts = vms()
    hosts[name] |= change
    output = findings(grouped(hosts))
    assert (message in output) if message else output == ""


def test_ssh_arguments_are_never_quoted():
    hosts = vms()
    command = "sshpass -p hunter2 ssh -W %h:%p ubuntu@203.0.113.9"
    hosts["rke-cp01"] |= {"ansible_ssh_common_args": f"-o ProxyCommand='{command}'"}
    output = findings(grouped(hosts))
    assert "its SSH arguments have a ProxyCommand that is not ssh -W %h:%p" in output
    assert "hunter2" not in output


@pytest.mark.parametrize(
    ("local", "message"),
    [
        (None, "localhost is missing"),
        ({"ansible_connection": "ssh", "ansible_become": False}, "ansible_connection `ssh`"),
        ({"ansible_connection": "local"}, "ansible_become None"),
        ({"ansible_connection": "local", "ansible_become": True}, "ansible_become True"),
        ({"ansible_connection": "local", "ansible_become": "no"}, ""),
        ({"ansible_connection": "local", "ansible_become": 0}, ""),
        ({"ansible_connection": "local", "ansible_become": "Off"}, ""),
        ({"ansible_connection": "local", "ansible_become": 1}, "ansible_become True"),
        ({"ansible_connection": "local", "ansible_become": "maybe"}, "ansible_become None"),
        ({"ansible_connection": "local", "ansible_become": [False]}, "ansible_become None"),
    ],
)
def test_localhost_is_local_and_unprivileged(local, message):
    hosts = {**vms(), **({"localhost": local} if local else {})}
    output = findings(json.dumps({"all": {"hosts": hosts}}))
    assert (message in output) if message else output == ""


def test_a_host_outside_the_rke2_groups_only_warns():
    text = by_group(vms() | {"vault01": {"ansible_host": "10.72.0.99"}})
    assert findings(text) == ""
    assert "`vault01`" in warnings(text)
    assert warnings(by_group(vms())) == ""


def test_a_read_only_file_is_private():
    assert findings(grouped(vms()), replace(PRIVATE, mode=0o400)) == ""


def test_a_problem_beside_a_locked_vault_is_inconclusive():
    hosts = vms()
    del hosts["rke-cp01"]["ansible_ssh_common_args"]
    parsed = parse_ansible_hosts(grouped(hosts))
    inventory = RenderedInventory("hosts.json", PRIVATE, parsed, has_locked_vault=True)
    assert "a vault is locked" in list_ansible_warnings(inventory, CLUSTER)[0]
    with pytest.raises(InconclusiveError, match="a vault is locked"):
        check_ansible_inventory(inventory, CLUSTER)


def test_a_locked_vault_excuses_neither_an_open_file_nor_a_missing_host():
    hosts = vms()
    del hosts["rke-cp03"]
    parsed = parse_ansible_hosts(grouped(hosts))
    facts = replace(PRIVATE, mode=0o644)
    inventory = RenderedInventory("hosts.json", facts, parsed, has_locked_vault=True)
    mode, missing = check_ansible_inventory(inventory, CLUSTER)
    assert "0644" in mode
    assert "rke-cp03 is missing" in missing


def test_missing_and_unknown_vms_and_an_open_file_are_named():
    hosts = vms()
    del hosts["rke-cp03"]
    hosts["platform09"] = {"ansible_host": "10.72.0.99"}
    output = findings(by_group(hosts), replace(PRIVATE, mode=0o640))
    assert "rke-cp03 is missing" in output
    assert "`platform09` is not a VM of this cluster" in output
    assert "0640" in output


@pytest.mark.thorough
@quick
@given(
    st.recursive(
        st.none() | st.booleans() | st.text(), lambda x: st.lists(x) | st.dictionaries(st.text(), x)
    )
)
def test_any_document_is_parsed_or_rejected(document):
    for text in (json.dumps(document), str(document)):
        with suppress(ParseError):
            parse_ansible_hosts(text)
