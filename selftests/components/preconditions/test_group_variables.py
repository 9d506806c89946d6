"""Tests of 0.7: the playbooks' group variables match the inventory's settings."""

from contextlib import suppress
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.inventory.cluster import GroupVars
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.preconditions.group_variables import (
    AnsibleGroupVariables,
    check_group_vars_match_inventory,
    parse_group_variables,
    summarize_compared_settings,
)
from selftests.components.fuzzing import quick
from selftests.components.preconditions.git_helpers import LocalClient, get_outcome
from selftests.components.world import wetopi

NAMES = {fact: f"rke2_{fact}" for fact in GroupVars.FACTS}
GOOD = """\
# shared
rke2_vip: 10.72.0.20
rke2_node_lan: "10.72.0.0/23"
rke2_pods: 10.64.0.0/14
rke2_services: 10.68.0.0/16
rke2_tls_san: ["10.72.0.23", 10.72.0.20, 10.72.0.21, 10.72.0.22]
rke2_server_url: https://10.72.0.20:9345
grafana_password: !vault |
  $ANSIBLE_VAULT;1.1;AES256
  6231
empty:
"""


def check_variables(directory, text, names=NAMES):
    if text is not None:
        (directory / "all.yml").write_text(text)
    cluster = replace(
        wetopi(), controller={"infrastructure": directory}, group_vars=GroupVars("all.yml", names)
    )
    observer = AnsibleGroupVariables(cluster, LocalClient())
    return get_outcome(
        lambda: check_group_vars_match_inventory(observer.configured_variables(), cluster)
    )


def test_variables_that_agree(tmp_path):
    assert check_variables(tmp_path, GOOD) == ("PASS", "")
    assert check_variables(
        tmp_path, GOOD.replace("rke2_vip: 10.72.0.20", "rke2_vip: 10.72.0.20/23")
    )[0] == ("PASS")
    listed = GOOD.replace('["10.72.0.23", 10.72.0.20, 10.72.0.21, 10.72.0.22]', "|SANS|")
    joined = listed.replace("|SANS|", "10.72.0.20,10.72.0.21, 10.72.0.22,10.72.0.23")
    assert check_variables(tmp_path, joined) == ("PASS", "")


@pytest.mark.parametrize(("address", "verdict"), [("10.72.0.20", "PASS"), ("10.72.0.9", "FAIL")])
@pytest.mark.parametrize("fact", ["vip", "server_url", "tls_san"])
def test_references_to_other_variables_are_resolved(fact, address, verdict, tmp_path):
    text = (
        f"address: {address}\n"
        "port: 9345\n"
        "names: ['{{ rke2_vip }}', 10.72.0.21, 10.72.0.22, 10.72.0.23]\n"
        "rke2_vip: '{{address}}'\n"
        "rke2_server_url: https://{{ rke2_vip }}:{{ port }}\n"
        "rke2_tls_san: '{{ names }}'\n"
    )
    assert check_variables(tmp_path, text, {fact: NAMES[fact]})[0] == verdict


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("rke2_vip: 10.72.0.20", "rke2_vip: 10.72.0.200", "`vip` is `10.72.0.200`"),
        ("rke2_vip: 10.72.0.20", "rke2_vip: 10.72.0.20/24", "`10.72.0.20/24`"),
        ("10.72.0.0/23", "10.72.0.0/24", "`node_lan`"),
        ("10.64.0.0/14", "10.42.0.0/16", "this inventory says 10.64.0.0/14"),
        ("10.68.0.0/16", "10.68.0.0/17", "`services`"),
        (", 10.72.0.22]", "]", "`tls_san`"),
        (", 10.72.0.22]", ", 10.72.0.22, 10.72.0.99]", "10.72.0.99"),
        (":9345", ":6443", "`https://10.72.0.20:6443`"),
        ("rke2_pods: 10.64.0.0/14", "rke2_pods: [10.64.0.0/14]", "`pods`"),
        ("rke2_pods: 10.64.0.0/14", "rke2_pods:", "is not an address"),
        ("rke2_pods: 10.64.0.0/14", "rke2_pods: 0123456789abcdef", "is not an address"),
    ],
)
def test_variables_that_differ(old, new, message, tmp_path):
    assert old in GOOD
    outcome = check_variables(tmp_path, GOOD.replace(old, new))
    assert outcome[0] == "FAIL"
    assert message in outcome[1]
    assert "0123456789abcdef" not in outcome[1]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("rke2_vip:", "rke2_api_vip:", "has no variable rke2_vip"),
        ("https://10.72.0.20", "https://{{ rke2_vip | ipaddr }}", "is a template"),
        ("https://10.72.0.20", "https://{{ defined_elsewhere }}", "is a template"),
        ("https://10.72.0.20", "https://{{ rke2_server_url }}", "is a template"),
        ("https://10.72.0.20", "https://{{ rke2_tls_san }}", "is a template"),
        ("https://10.72.0.20", "https://{{ grafana_password }}", "is a template"),
        ("rke2_pods: 10.64.0.0/14", "rke2_pods: {v4: 10.64.0.0/14}", "neither a string nor a list"),
        ("rke2_pods: 10.64.0.0/14", "rke2_vip: 10.64.0.0/14", "defined twice"),
        ("# shared", "[", "not YAML"),
        (GOOD, "$ANSIBLE_VAULT;1.1;AES256\n6231\n", "not a mapping"),
        (GOOD, "- rke2_vip\n", "not a mapping"),
    ],
)
def test_variables_that_cannot_be_read(old, new, message, tmp_path):
    outcome = check_variables(tmp_path, GOOD.replace(old, new))
    assert outcome[0] == "UNKNOWN"
    assert message in outcome[1]
    assert "6231" not in outcome[1]


def test_a_missing_file_is_inconclusive(tmp_path):
    assert check_variables(tmp_path, None)[0] == "UNKNOWN"


def test_a_difference_fails_even_if_another_variable_is_unknown(tmp_path):
    text = GOOD.replace("rke2_vip: 10.72.0.20", "rke2_vip: 10.72.0.9").replace("rke2_pods", "pods")
    assert check_variables(tmp_path, text)[0] == "FAIL"


def test_nothing_is_queried_without_group_vars():
    cluster = wetopi()
    assert cluster.group_vars is None
    assert AnsibleGroupVariables.configured_variables.first_requests(cluster) == []
    assert (
        check_group_vars_match_inventory(
            AnsibleGroupVariables(cluster, LocalClient()).configured_variables(), cluster
        )
        == ()
    )


@pytest.mark.thorough
@quick
@given(st.text())
def test_any_text_is_parsed_or_rejected(text):
    for document in (text, f"a: {text}", f"a: [{text}"):
        with suppress(ParseError):
            parse_group_variables(document)


@pytest.mark.thorough
def test_deeply_nested_yaml_is_rejected():
    with pytest.raises(ParseError):
        parse_group_variables("a: " + "[" * 5000)


def test_the_facts_show_what_was_not_compared():
    cluster = wetopi()
    nothing = summarize_compared_settings(cluster)
    assert nothing["Ceph"] == "192.168.96.0/20"
    assert nothing["group variables"].startswith("not compared: ")
    group_vars = GroupVars("all.yml", {"vip": "a", "pods": "b"})
    without = replace(cluster.network, ceph=None)
    some = summarize_compared_settings(replace(cluster, network=without, group_vars=group_vars))
    assert some["Ceph"] == f"not compared: {cluster.source.name} names no network.ceph"
    assert some["group variables"] == "pods, vip; not node_lan, services, tls_san, server_url"
    assert summarize_compared_settings(replace(cluster, group_vars=GroupVars("all.yml", NAMES)))[
        "group variables"
    ] == ", ".join(sorted(NAMES))
