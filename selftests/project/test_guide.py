"""Every command in the manual is accepted, and the bring-up guide covers the whole runbook."""

import importlib.util
import re
import shlex
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Final

import pytest

from machines.__main__ import _build_parser as build_machines_parser
from machines.faults import FAULTS_OF_BOTH_MODES
from machines.stages import Stage
from rke2_acceptance.cli import dispatch
from rke2_acceptance.cli.usage import SUBCOMMANDS
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.common.findings.attestations import Attestation
from rke2_acceptance.components.preconditions.proxmox import require_inaccessible_vms_attested
from rke2_acceptance.lab.arguments import build_parser as build_lab_parser
from rke2_acceptance.lab.components.ceph.storage import CEPH_FSID
from rke2_acceptance.procedures.gates import GATES, Phase
from rke2_acceptance.records.report.command import EXIT_NO_LOG
from rke2_acceptance.records.report.command import main as applylog
from rke2_acceptance.session.commands import launcher
from selftests.operations.restore.harness import RestoreLab
from selftests.project.commands import PAGES, find_commands, find_commands_in_blocks
from selftests.project.tree import ROOT
from selftests.session.suite import WETOPI, log_lines, suite

GUIDE: Final = ROOT / "docs" / "runbook" / "bringing-up.md"
PHASES: Final = GUIDE.with_name("phases.md")
CEPH_GUIDE: Final = GUIDE.with_name("ceph.md")
REFERENCE_PAGES: Final = sorted(set(PAGES) - {ROOT / "README.md", ROOT / "docs" / "tutorial.md"})
"""The pages whose commands test_installation.py does not run."""
BUILT_IN_PAGES: Final = sorted(set(PAGES) - {ROOT / "docs" / "own-runbook.md"})
"""The pages whose runs need no phases of the user's. test_installation.py runs the other one."""
PLACEHOLDERS: Final = {
    "=roll_checks.py": "=docs/examples/roll_checks.py",
    "<id>": "C.5",
    "<fsid>": CEPH_FSID,
    "NAME": "Ada",
    "REASON": "it is lost",
}
"""The manual's placeholders, and the values that the tests use for them."""
OPTIONS_WITHOUT_PLAN: Final = ("--ping", "--clear-latch", "--release-lock")
"""Options that contact hosts without running a gate, so `--plan` does not apply to them."""


def list_commands(program, pages=PAGES):
    """Return the manual's commands that run the program, without duplicates.

    Those of the transcripts are left out, because test_transcripts.py runs them.
    """
    by_argv = {
        command.argv: command
        for page in pages
        for command in find_commands(page, with_transcripts=False)
        if command.argv[0] == program
    }
    return list(by_argv.values())


def fill_placeholders(arguments):
    """Return the arguments with their placeholders replaced, ready for a run on the lab.

    The lab's inventory gives access to the Proxmox nodes, so 0.6 accepts no attestation there.
    """
    filled = [argument for argument in arguments if argument != "…"]
    for placeholder, value in PLACEHOLDERS.items():
        filled = [re.sub(rf"(?<![A-Z]){placeholder}(?![A-Z])", value, text) for text in filled]
    return [text for text in filled if not text.startswith(("--inventory=", "--attest=0.6="))]


def prepare_arguments(command, tmp_path):
    """Return the command's arguments, and create the custom checks that they may name."""
    checks = tmp_path / "my-checks"
    checks.mkdir()
    example = (ROOT / "docs" / "custom-checks.md").read_text("utf-8").split("```")[1]
    (checks / "test_example.py").write_text(example.removeprefix("python"))
    return [
        str(checks) if argument == "my-checks/" else argument
        for argument in fill_placeholders(command.argv[1:])
    ]


def assert_pytest_accepts(arguments, reports):
    """Run pytest on the lab, with `--plan` where it applies, and require exit status 0."""
    extra = {"--lab", f"--reports={reports}"}
    names = {argument.partition("=")[0] for argument in arguments}
    discovers = not names.isdisjoint({"--ssh", "--kubeconfig", "--context"})
    if "--accept" in names and "--operator" in names:
        # This refusal also comes after the options have been parsed.
        text = suite(*arguments, *extra).text
        assert re.search("the log has no result of it|no acceptance to withdraw", text), text
        return
    if "--clear-latch" in names:
        # Without a scenario, no server of the lab runs, so the cluster has not recovered.
        extra.add("--scenario=phase-g")
    if any(argument.startswith("--attest=F2.d=") for argument in arguments):
        extra.add("--scenario=storage/no-rbd-host")
    if discovers or not any(argument.startswith(OPTIONS_WITHOUT_PLAN) for argument in arguments):
        extra.add("--plan")
    result = suite(*arguments, *sorted(extra - set(arguments)))
    if discovers:
        # This refusal comes after the options have been parsed.
        # selftests/operations/discovery does the rest.
        assert re.search("--plan (contacts nothing|do different things)", result.text), result.text
    else:
        assert result.status == 0, result.text


@pytest.mark.thorough
@pytest.mark.parametrize("command", list_commands("pytest", BUILT_IN_PAGES), ids=str)
def test_pytest_command_is_accepted(command, tmp_path):
    assert_pytest_accepts(prepare_arguments(command, tmp_path), tmp_path / "reports")


@pytest.mark.thorough
@pytest.mark.parametrize("command", list_commands("rke2-acceptance", REFERENCE_PAGES), ids=str)
def test_rke2_acceptance_command_is_accepted(command, tmp_path, monkeypatch):
    arguments = prepare_arguments(command, tmp_path)
    reports = tmp_path / "reports"

    def run_pytest(pytest_arguments):
        assert_pytest_accepts(pytest_arguments, reports)
        return 0

    monkeypatch.setattr(launcher, "main", run_pytest)
    match arguments:
        case ["log"]:
            assert "log" in SUBCOMMANDS
        case ["lab", *lab_arguments]:
            build_lab_parser().parse_args(lab_arguments)
        case [first, *_] if first == "note" or first.startswith("--attest=rollback="):
            if "--approve" in arguments:
                note = ("note", "the log exists", "--operator=Ada")
                suite(*note, "--lab", f"--reports={reports}", is_command=True)
            result = suite(*arguments, "--lab", f"--reports={reports}", is_command=True)
            assert result.status == 0, result.text
        case ["log" | "status", *_]:
            assert dispatch._dispatch([*arguments, f"--reports={reports}"]) == EXIT_NO_LOG
        case ["backup", *_, "--token-file=saved-token"]:
            with closing(RestoreLab(tmp_path)) as lab:
                words = [word.replace("SNAPSHOT", str(lab.snapshot)) for word in arguments[:-1]]
            assert dispatch._dispatch([*words, f"--token-file={lab.token}"]) == 0
        case _:
            assert dispatch._dispatch(arguments) == 0


def test_the_manual_shows_every_subcommand():
    commands = (command.argv for page in PAGES for command in find_commands(page))
    assert set(SUBCOMMANDS) <= {argv[1] for argv in commands if argv[0] == "rke2-acceptance"}


def test_the_readme_shows_how_to_run_the_runbook_with_pytest():
    command_lines = {shlex.join(command.argv) for command in find_commands(ROOT / "README.md")}
    assert {"pytest -m gate_c", "pytest -m destructive --authorize=NAME"} <= command_lines


@pytest.mark.parametrize("command", list_commands("python"), ids=str)
def test_python_module_accepts_its_arguments(command):
    option, module, *arguments = command.argv[1:]
    if option.endswith(".py"):
        assert (ROOT / option).is_file(), f"{command}: no such script"
        return
    assert option == "-m"
    if module == "pre_commit":
        assert "pre-commit" in (ROOT / "pyproject.toml").read_text()
        return
    assert importlib.util.find_spec(module), f"{command}: no such module"
    if module == "machines" and arguments:
        faults = getattr(build_machines_parser().parse_args(arguments), "fault", [])
        fault_names = {*Stage, *(fault.name for fault in FAULTS_OF_BOTH_MODES)}
        assert set([faults] if isinstance(faults, str) else faults) <= fault_names


def test_the_outline_lists_every_phase_in_order():
    text = PHASES.read_text("utf-8")
    assert re.findall(r"(?m)^\| ([A-Z0-9]+) \|", text) == [phase.value for phase in Phase]


def test_the_guide_shows_every_required_attestation():
    text = "".join(page.read_text("utf-8") for page in (GUIDE, PHASES, CEPH_GUIDE))
    missing = {gate.id for gate in GATES if gate.attested and f'--attest="{gate.id}=' not in text}
    assert missing == {"P4"}, "only P4 is attested through --authorize"


@pytest.mark.thorough
def test_the_guides_snapshot_attestation_is_accepted_without_proxmox_access(tmp_path):
    """The lab's inventory gives access to every Proxmox node; Wetopi's gives access to none."""
    ((argv, option),) = (
        (command.argv, argument)
        for command in find_commands(GUIDE)
        for argument in command.argv
        if argument.startswith("--attest=0.6=")
    )
    text = option.removeprefix("--attest=0.6=")
    get_attestation = partial(Attestation, "0.6", text, "Ada", "2026-08-30T00:00:00Z")
    assert require_inaccessible_vms_attested(get_attestation, load_inventory(Path(WETOPI))) == ()
    result = suite(*argv[1:], "--plan", f"--inventory={WETOPI}", f"--reports={tmp_path}")
    assert result.status == 0, result.text


def test_the_guide_saves_the_tofu_plan_where_the_inventory_expects_it():
    tofu = load_inventory(Path(WETOPI)).tofu
    assert tofu is not None
    (line,) = re.findall(r"(?m)^tofu .*? plan .*$", CEPH_GUIDE.read_text("utf-8"))
    _, chdir, _, out, *_ = shlex.split(line, comments=True)
    assert tofu.chdir.endswith(f"/{chdir.removeprefix('-chdir=')}")
    assert out == f"-out={tofu.plan}"


@pytest.mark.thorough
@pytest.mark.extended
def test_following_the_guide_completes_the_definition_of_done(tmp_path, capsys):
    """Run the guide's commands from phase 0 to G, in order, on one embedded cluster."""
    for template in list_guide_runs():
        arguments = [
            text.replace("<SHA-256>", _read_plan_digest(tmp_path)) if "<SHA-256>" in text else text
            for text in template
        ]
        result = suite(*arguments, "--lab", f"--reports={tmp_path}")
        assert result.status == 0, f"{arguments}\n{result.text}"
    assert applylog(["dod", f"--reports={tmp_path}"]) == 0
    assert "\ncomplete: " in capsys.readouterr().out


def list_guide_runs():
    """Return the arguments of each run of gates in the guide, except the one with a fault.

    The lab has a login to Ceph, so the step that attests F2.d without one does not apply.
    """
    text = GUIDE.read_text("utf-8") + PHASES.read_text("utf-8")
    ceph_steps = re.sub(r"(?m)^#+ .*", "", CEPH_GUIDE.read_text("utf-8"))
    text = text.replace("## Phase F: Ceph\n", f"## Phase F: Ceph\n{ceph_steps}")
    phases = "".join(re.findall(r"(?ms)^## Phases? \w+[: ].*?(?=^## )", text))
    runs = [
        fill_placeholders(command.argv[1:])
        for command in find_commands_in_blocks(GUIDE.name, phases)
        if command.argv[0] == "rke2-acceptance" and "--scenario" not in shlex.join(command.argv)
        if not any(argument.startswith("--attest=F2.d=") for argument in command.argv)
    ]
    assert len(runs) > len(Phase)
    return runs


def _read_plan_digest(reports):
    """Return the digest of the plan that F0.plan checked last."""
    records = [line for line in log_lines(reports) if line.get("gate") == "F0.plan"]
    return re.findall("[0-9a-f]{64}", str(records[-1]["facts"]))[-1]
