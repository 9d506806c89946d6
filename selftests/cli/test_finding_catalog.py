"""Every finding code has a meaning, a limit, a repair of its own and a waiver that works."""

import re

import pytest

from rke2_acceptance.cli import catalog
from rke2_acceptance.cli.usage import UsageError
from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.finding_catalog import list_repair_steps
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.common.findings.catalog import find_entry, load_catalog
from rke2_acceptance.common.workstation.installation import PACKAGE_DIR, SUITE_DIR
from rke2_acceptance.operations.health.policy import apply_waivers
from rke2_acceptance.records.report.health.cards import build_health_cards
from rke2_acceptance.records.standing.commands import add_target_options
from selftests.operations.health.core.runs import Runs

CODES = [code for check in CHECKS for code in check.codes]
INVENTORY = (SUITE_DIR / "inventories/examples/single-server.yaml").read_text()


@pytest.fixture
def explain(capsys):
    def run(*arguments):
        assert catalog.explain(list(arguments)) == 0
        return capsys.readouterr().out

    return run


def list_codes_in_source():
    """Yield the codes that are written out, and those that a module's helper puts together."""
    for path in PACKAGE_DIR.rglob("*.py"):
        source = path.read_text()
        yield from re.findall(r'"(H\d+\.[a-z][a-z0-9-]*)[" ]', source)
        for check in re.findall(r'code=f"(H\d+)\.\{kind\}"', source):
            kinds = re.findall(r'_build_finding\(\s*(?:ctx,\s*)?"([a-z-]+)"', source)
            yield from (f"{check}.{kind}" for kind in kinds)


def test_every_code_in_the_source_has_an_entry():
    codes = set(list_codes_in_source())
    assert {"H30.add-on", "H25.other-cni", "H37.role"} <= codes
    assert {code for code in codes if find_entry(code) is None} == set()


def test_every_code_belongs_to_a_check_and_every_check_has_a_code():
    assert {code for code in load_catalog() if code.startswith("H")} == set(CODES)
    assert all(check.codes for check in CHECKS)


def test_only_the_alarms_of_etcd_share_a_repair():
    entries = [entry for code, entry in load_catalog().items() if not code.endswith(".alarm")]
    assert len({entry.repair for entry in entries}) == len(entries)


def test_every_printed_waiver_loads_and_waives_its_finding(explain, tmp_path):
    waivers = re.findall(r"(?m)^(health:\n.*\n)(.*\n)", explain(*CODES))
    path = tmp_path / "cluster.yaml"
    path.write_text(INVENTORY + waivers[0][0] + "".join(entry for _, entry in waivers))
    for code, waiver in zip(CODES, load_inventory(path).waivers, strict=True):
        finding = Finding("is broken", code=code, where="shop/web")
        assert apply_waivers(finding, [waiver], waiver.until).waived


def test_a_finding_is_explained_with_the_limit_of_the_inventory(explain, tmp_path):
    path = tmp_path / "cluster.yaml"
    path.write_text(INVENTORY + "limits: {memory_available_percent: 7}\n")
    text = explain("Disks-And-Memory.Memory", f"--inventory={path}")
    assert text.startswith("H11.memory: ")
    assert "below 7 %" in text
    assert "limits.memory_available_percent" in text
    assert "inodes" not in text


def test_no_waiver_is_offered_where_none_would_load(explain):
    codes = [code if "." in code else f"H17.{code}" for code in load_catalog() if code not in CODES]
    text = explain(*codes)
    assert text.count("cannot be waived") == len(codes)
    assert "accept:" not in text


def test_a_wrong_code_is_refused_with_the_right_ones(explain):
    with pytest.raises(UsageError, match=r"H7\.nospace, H7\.quota"):
        explain("H7.full")


def test_a_card_without_steps_of_its_own_shows_the_repair_for_its_code():
    runs = Runs()
    record = runs.find(Finding("is scaled to 0", code="H30.add-on", where="kube-system/dns"))
    (card,) = build_health_cards([record], runs.log)
    assert card.rows["fix"][0].startswith("Scale the workload up again")


def test_the_suite_s_commands_in_a_repair_name_the_cluster_of_the_run():
    repairs = " ".join(entry.repair for entry in load_catalog().values())
    commands = re.findall(r"`rke2-acceptance [^`]+", add_target_options(repairs, ["--ssh=a"]))
    assert {command.split()[-1] for command in commands} - {"--help"} == {"--ssh=a"}


def test_own_steps_are_kept_and_an_excused_finding_needs_no_repair():
    finding = Finding("is stopped", code="H13.stopped", where="server-1")
    assert list_repair_steps(finding.copy_with(fix=("Wait.",))) == ("Wait.",)
    assert list_repair_steps(finding.copy_with(excused_by="a-roll")) == ()
