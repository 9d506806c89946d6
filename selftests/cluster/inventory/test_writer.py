"""Tests that a written inventory is short and loads as the cluster that it was written from."""

from dataclasses import replace

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.inventory.access import Login, Rke2Paths
from rke2_acceptance.cluster.inventory.schema.writer import render_inventory, to_inventory_dict
from rke2_acceptance.common.workstation.installation import EXAMPLES_DIR
from selftests.cluster.inventory.conftest import EXAMPLES, GOOD, MINIMAL, SOURCE, parse

UNUSUAL = f"""{MINIMAL}\
  - {{name: "no", role: agent, address: "1::2", machine_id: "{"1" * 32}", ssh: {{alias: "a@b"}}}}
admin_node: one
rke2: {{disabled: [kube-proxy]}}
images: {{dns_utils: mirror.example.com/busybox:1}}
limits: {{connect: 0.00001}}
health:
  accept: [{{check: H16, object: "*", who: "A: #b", until: 2027-01-15}}]
"""
TEXTS = {path.stem: path.read_text("utf-8") for path in EXAMPLES} | {
    "wetopi": (EXAMPLES_DIR.parent / "wetopi.yaml").read_text("utf-8"),
    "good": GOOD,
    "unusual": UNUSUAL,
}
LOGINS = st.builds(
    Login,
    alias=st.sampled_from([None, "gate"]),
    address=st.sampled_from(["192.0.2.1", "host.example.com"]),
    port=st.sampled_from([22, 2222]),
    user=st.sampled_from([None, "root", "ops"]),
    key=st.sampled_from([None, SOURCE.with_name("id #1")]),
    sudo=st.booleans(),
)
PATHS = st.sampled_from([None, Rke2Paths(), Rke2Paths("/usr"), Rke2Paths(data_dir="/data")])


def assert_round_trip(cluster):
    for text in (render_inventory(cluster), yaml.safe_dump(to_inventory_dict(cluster))):
        assert replace(parse(text), sha256=cluster.sha256) == cluster


@pytest.mark.parametrize("name", TEXTS)
def test_a_written_inventory_loads_as_the_same_cluster(name):
    cluster = parse(TEXTS[name])
    assert replace(parse(render_inventory(cluster)), sha256=cluster.sha256) == cluster


@pytest.mark.thorough
@given(st.lists(st.tuples(LOGINS, PATHS, st.booleans()), min_size=3, max_size=3), st.booleans())
@settings(max_examples=25, deadline=None, derandomize=True)
def test_any_mix_of_logins_and_paths_survives(settings_of_nodes, has_entry_node):
    cluster = parse(TEXTS["dual-stack"])
    entry = cluster.nodes[0].name
    nodes = tuple(
        replace(node, paths=paths, login=replace(login, via=entry if via and index else None))
        for index, node in enumerate(cluster.nodes)
        for login, paths, via in [settings_of_nodes[index]]
    )
    assert_round_trip(replace(cluster, nodes=nodes, entry_node=entry if has_entry_node else None))


def test_defaults_are_left_out():
    assert to_inventory_dict(parse(MINIMAL)) == yaml.safe_load(MINIMAL)


def test_untrusted_text_stays_inside_comments_and_an_unreachable_node_has_no_address():
    cluster, text = parse(TEXTS["edge"]), "x\nrehearsal: true\u2028\x85\rstop_method: unit"
    lost = replace(cluster.nodes[2], unreachable_reason=text)
    written = render_inventory(
        replace(cluster, nodes=(*cluster.nodes[:2], lost)),
        header=[text],
        node_comments={"edge-server": text},
    )
    assert yaml.safe_load(written) == to_inventory_dict(replace(cluster, nodes=cluster.nodes[:2]))
    assert lost.name in written
    assert str(lost.address) not in written
