"""0.7: the playbooks' group variables have the inventory's facts."""

from contextlib import suppress
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.components.preconditions.group_variables import (
    AnsibleGroupVariables,
    check_group_vars_match_inventory,
    parse_group_variables,
    summarize_compared_settings,
)
from rke2_acceptance.inventory.cluster import GroupVars
from rke2_acceptance.queries.results import ParseError
from selftests.components.damage import quick
from selftests.components.preconditions.checkout_stand import Here, verdict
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


def judged(folder, text, names=NAMES):
    if text is not None:
        (folder / "all.yml").write_text(text)
    cluster = replace(
        wetopi(), controller={"infrastructure": folder}, group_vars=GroupVars("all.yml", names)
    )
    seen = AnsibleGroupVariables(cluster, Here())
    return verdict(lambda: check_group_vars_match_inventory(seen.configured_variables(), cluster))


def test_variables_that_agree(tmp_path):
    assert judged(tmp_path, GOOD) == ("PASS", "")
    assert judged(tmp_path, GOOD.replace("rke2_vip: 10.72.0.20", "rke2_vip: 10.72.0.20/23"))[0] == (
        "PASS"
    )
    listed = GOOD.replace('["10.72.0.23", 10.72.0.20, 10.72.0.21, 10.72.0.22]', "|SANS|")
    joined = listed.replace("|SANS|", "10.72.0.20,10.72.0.21, 10.72.0.22,10.72.0.23")
    assert judged(tmp_path, joined) == ("PASS", "")


@pytest.mark.parametrize(
    ("old", "new", "said"),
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
        ("rke2_pods: 10.64.0.0/14", "rke2_pods:", "is no address"),
        ("rke2_pods: 10.64.0.0/14", "rke2_pods: 0123456789abcdef", "is no address"),
    ],
)
def test_variables_that_do_not(old, new, said, tmp_path):
    assert old in GOOD
    found = judged(tmp_path, GOOD.replace(old, new))
    assert found[0] == "FAIL"
    assert said in found[1]
    assert "0123456789abcdef" not in found[1]


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ("rke2_vip:", "rke2_api_vip:", "has no variable rke2_vip"),
        ("https://10.72.0.20", "https://{{ rke2_vip }}", "made of other variables"),
        ("rke2_pods: 10.64.0.0/14", "rke2_pods: {v4: 10.64.0.0/14}", "neither a text nor a list"),
        ("rke2_pods: 10.64.0.0/14", "rke2_vip: 10.64.0.0/14", "given twice"),
        ("# shared", "[", "not YAML"),
        (GOOD, "$ANSIBLE_VAULT;1.1;AES256\n6231\n", "not a table"),
        (GOOD, "- rke2_vip\n", "not a table"),
    ],
)
def test_variables_that_cannot_be_read(old, new, said, tmp_path):
    found = judged(tmp_path, GOOD.replace(old, new))
    assert found[0] == "UNKNOWN"
    assert said in found[1]
    assert "6231" not in found[1]


def test_a_file_that_is_not_there_is_no_agreement(tmp_path):
    assert judged(tmp_path, None)[0] == "UNKNOWN"


def test_a_known_difference_is_told_beside_what_is_not_known(tmp_path):
    text = GOOD.replace("rke2_vip: 10.72.0.20", "rke2_vip: 10.72.0.9").replace("rke2_pods", "pods")
    assert judged(tmp_path, text)[0] == "FAIL"


def test_an_inventory_that_names_none_asks_nothing():
    cluster = wetopi()
    assert cluster.group_vars is None
    assert AnsibleGroupVariables.configured_variables.first_requests(cluster) == []
    assert (
        check_group_vars_match_inventory(
            AnsibleGroupVariables(cluster, Here()).configured_variables(), cluster
        )
        == ()
    )


@quick
@given(st.text())
def test_any_text_is_read_or_refused(text):
    for each in (text, f"a: {text}", f"a: [{text}"):
        with suppress(ParseError):
            parse_group_variables(each)


def test_a_deep_text_is_refused():
    with pytest.raises(ParseError):
        parse_group_variables("a: " + "[" * 5000)


def test_what_was_not_compared_is_on_record():
    cluster = wetopi()
    nothing = summarize_compared_settings(cluster)
    assert nothing["Ceph"] == "192.168.96.0/20"
    assert nothing["group variables"].startswith("not compared: ")
    named = GroupVars("all.yml", {"vip": "a", "pods": "b"})
    without = replace(cluster.network, ceph=None)
    some = summarize_compared_settings(replace(cluster, network=without, group_vars=named))
    assert some["Ceph"] == f"not compared: {cluster.source.name} names no network.ceph"
    assert some["group variables"] == "pods, vip; not node_lan, services, tls_san, server_url"
    assert summarize_compared_settings(replace(cluster, group_vars=GroupVars("all.yml", NAMES)))[
        "group variables"
    ] == ", ".join(sorted(NAMES))
