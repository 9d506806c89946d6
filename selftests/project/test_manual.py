"""The manual's links, paths and examples are valid, and it documents every check and key."""

import re
import tomllib

import pytest
import yaml

from docs.scripts import (
    alert_list,
    api_reference,
    finding_list,
    gate_list,
    limit_list,
    obstacle_list,
)
from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.common.findings.catalog import load_catalog
from rke2_acceptance.operations.preflight.catalog import load_preflight_catalog
from selftests.project.tree import ROOT, read_inventory_page

GENERATORS = [alert_list, api_reference, finding_list, gate_list, limit_list, obstacle_list]
FILES = sorted([*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")])
PAGES = {str(path.relative_to(ROOT)): path.read_text("utf-8") for path in FILES}
# Unlike the current example, this one also lists the keys that have defaults.
EXAMPLE = (ROOT / "selftests" / "kept" / "inventory-0.8.yaml").read_text("utf-8")


@pytest.mark.parametrize("page", PAGES)
def test_links_lead_to_a_file_and_its_heading(page):
    for file, anchor in re.findall(r"\]\((?!https?:)([^)#\s]*)#?([^)]*)\)", PAGES[page]):
        target = (ROOT / page).parent / file if file else ROOT / page
        assert target.exists()
        if anchor:
            headings = re.findall(r"(?m)^#+ (.+)", target.read_text("utf-8").lower())
            assert anchor in [
                re.sub(r"[^\w -]", "", heading).replace(" ", "-") for heading in headings
            ]


@pytest.mark.parametrize("page", PAGES)
def test_mentioned_paths_exist(page):
    directories = "rke2_acceptance|selftests|tests|machines"
    mentioned = re.findall(rf"`((?:{directories})/[\w./-]*)`", PAGES[page])
    assert [path for path in mentioned if not (ROOT / path).exists()] == []


def test_mentioned_make_targets_exist():
    targets = set(re.findall(r"(?m)^([a-z-]+):", (ROOT / "Makefile").read_text("utf-8")))
    for page, text in PAGES.items():
        mentioned = set(" ".join(re.findall(r"(?m)(?:^|`)make ([a-z -]+)", text)).split())
        assert mentioned <= targets, page
        assert page != "README.md" or {"rehearse", "check"} <= mentioned


@pytest.mark.parametrize("generator", GENERATORS)
def test_generated_page_is_up_to_date(generator):
    assert generator.TARGET.read_text("utf-8") == generator.render(), "run `make docs`"


def test_the_table_of_alerts_is_complete():
    alerts = alert_list.load_alerts()
    assert len({entry["alert"] for entry in alerts}) == len(alerts) == 89
    assert sum("finding" in entry for entry in alerts) >= 55


def test_each_health_check_is_in_the_manual():
    listed = re.findall(r"(?m)^## (H\d+) ([\w-]+)$", PAGES["docs/findings.md"])
    assert sorted(listed) == sorted((check.id, check.name) for check in CHECKS)


def test_the_reading_paths_name_files_and_their_functions():
    page = PAGES["docs/development/architecture.md"]
    rows = re.findall(r"(?m)^\| `(\S+)` \| (.+) \|$", page)
    assert rows
    for file, description in rows:
        directory = ROOT if file.startswith("tests/") else ROOT / "rke2_acceptance"
        words = set(re.findall(r"\w+", (directory / file).read_text("utf-8")))
        for name in re.findall(r"`([\w.]+)`", description):
            assert set(name.split(".")) <= words, f"{file} does not have {name}"


def test_the_findings_page_has_every_code_once():
    codes = re.findall(r"(?m)^\*\*`(\S+)`", PAGES["docs/findings.md"])
    assert sorted(codes) == sorted(load_catalog().keys() | load_preflight_catalog().keys())


def test_decision_numbers_are_unique_and_sorted():
    numbers = re.findall(r"(?m)^## (\d{4}): ", PAGES["docs/development/adr/README.md"])
    assert numbers == sorted(set(numbers)) != []


def test_each_key_of_the_inventory_is_explained():
    example = yaml.safe_load(EXAMPLE)
    rows = [row for row in read_inventory_page().splitlines() if row.startswith("| `")]
    tables = ("bastion", "gateway", "network", "keepalived", "ceph", "tofu")
    keys = {"rehearsal", "hosts_json", "proxmox", "group_vars"}
    keys.update(example, *example["nodes"], *(example[table] for table in tables))
    assert {key for key in keys if f"`{key}`" not in " ".join(rows)} == set()
    for commented in ("rbd_host", "rbd_user"):
        assert f"# {commented}:" in EXAMPLE
        example["names"][commented] = ""
    for table in ("versions", "controller", "operations", "commits", "names", "images"):
        cells = " ".join(row.split(" | ")[0] for row in rows if row.startswith(f"| `{table}."))
        assert set(example[table]) <= set(re.findall(r"\.([\w-]+)`", cells))


def test_the_changelog_has_a_dated_section_for_this_version():
    version = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["version"]
    assert re.search(rf"(?m)^## {re.escape(version)} \(\d{{4}}-\d\d-\d\d\)$", PAGES["CHANGELOG.md"])
