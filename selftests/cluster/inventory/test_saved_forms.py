"""Operators' files read the same however they were saved, and pasted characters are errors."""

import pytest

from rke2_acceptance.cluster.inventory.loader import InventoryError, load_inventory, load_settings
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.cluster.queries.requests import WORKSTATION
from rke2_acceptance.components.ceph.csi.config_files import CSI_CONFIG_PATHS, parse_csi_config_file
from rke2_acceptance.components.ceph.csi.settings import CephSettings
from rke2_acceptance.components.preconditions.checkouts import CheckoutLocation
from rke2_acceptance.lab.scenario import load_scenario
from selftests.components.preconditions.git_helpers import Checkout, LocalClient
from selftests.components.world import wetopi

WAIVERS = """\
health:
  accept:
    - check: H16
      object: agent-3
      who: Zoë
      until: 2027-01-15
"""
INVENTORY = f"""\
name: example
parts: []
nodes:
  - name: one
    role: server
    address: 192.0.2.1
{WAIVERS}"""
SCENARIO = """\
name: grüße
replies:
  - host: rke-cp01
    command: hostname
    stdout: |
      two
      lines
"""
VALUES = """\
csiConfig:
  - clusterID: 6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64
    monitors:
      - 192.168.96.10:6789
storageClass:
  create: true
  clusterID: 6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64
  pool: données
"""


def read_inventory(path):
    cluster = load_inventory(path)
    return cluster.name, cluster.nodes, cluster.waivers


def read_waivers(path):
    return load_settings(path).attributes["waivers"]


def read_scenario(path):
    scenario = load_scenario(path)
    return scenario.name, scenario.replies


FILES = [(INVENTORY, read_inventory), (WAIVERS, read_waivers), (SCENARIO, read_scenario)]
each_file = pytest.mark.parametrize(
    ("text", "read"), FILES, ids=["inventory", "waivers", "scenario"]
)


def list_saved_forms(text):
    crlf = text.replace("\n", "\r\n")
    encodings = ("utf-8", "utf-16-le", "utf-16-be")
    return [crlf.encode(), *(f"\ufeff{crlf}".encode(encoding) for encoding in encodings)]


def list_pasted_forms(text):
    """Yield a line's number, and the text with one mistake in that line."""
    lines = text.splitlines(keepends=True)
    for index, line in enumerate(lines):
        key, _, value = line.rstrip().partition(": ")
        changed = [f"\t{line.lstrip()}"] if ":" in line else []
        if value not in {"", "|", "true"}:
            changed += [f"{key}: \u201c{value}\u201d\n", f"{key}: \u2018{value}\u2019\n"]
            changed += [f"{key}:\u00a0{value}\n", f"{key}: {value}\u00a0\n"]
        for new in changed:
            yield index + 1, "".join([*lines[:index], new, *lines[index + 1 :]])


@each_file
def test_a_file_reads_the_same_however_it_was_saved(tmp_path, text, read):
    path = tmp_path / "file.yaml"
    path.write_bytes(text.encode())
    expected = read(path)
    for content in list_saved_forms(text):
        path.write_bytes(content)
        assert read(path) == expected


@each_file
def test_a_pasted_character_is_an_error_with_its_line(tmp_path, text, read):
    path = tmp_path / "file.yaml"
    for line, pasted in list_pasted_forms(text):
        path.write_bytes(pasted.encode())
        with pytest.raises(InventoryError, match=f"file.yaml:{line}: "):
            read(path)


def test_typographic_quotes_are_text_inside_a_value_or_straight_quotes(tmp_path):
    path = tmp_path / "file.yaml"
    for written in ("the \u201cred\u201d team", "'\u201cred\u201d team'"):
        path.write_bytes(WAIVERS.replace("Zoë", written).encode())
        assert read_waivers(path)[0].who == written.strip("'")


def test_committed_values_read_the_same_however_they_were_saved(tmp_path):
    checkout, name = Checkout(tmp_path), CSI_CONFIG_PATHS[0]
    checkout.git("init", "-q")
    (path := checkout.path / name).parent.mkdir(parents=True)
    settings = CephSettings(wetopi(), LocalClient())
    location = CheckoutLocation(WORKSTATION, str(checkout.path), "HEAD")
    expected = parse_csi_config_file(name, VALUES)
    assert expected.monitors
    assert not expected.errors
    for content in list_saved_forms(VALUES):
        path.write_bytes(content)
        checkout.commit("Save the values")
        assert run_query(LocalClient(), settings._read_file(location, name)) == expected


def test_a_pasted_character_in_values_is_an_error_with_its_line():
    for line, pasted in list_pasted_forms(VALUES):
        first, *_ = parse_csi_config_file("values.yaml", pasted).errors
        assert f"line {line}" in first or f"values.yaml:{line} " in first
