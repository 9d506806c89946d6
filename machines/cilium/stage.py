"""The steps of the stage `workers` that measure phases E and D2 on a real Cilium."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from machines import lab, topology
from machines.cilium import installation
from machines.commands import format_tail
from machines.expectation import select_gates
from machines.pods import network
from machines.suite import UnexpectedResultError
from machines.upgrade_playbook import Workstation
lazy from machines.steps import Step
lazy from machines.suite import SuiteRun

_CONNECTIVITY: Final = "D2.connectivity"
_FILTER_FINDING: Final = "a filter left out"

type RunPytest = Callable[[str, Sequence[str]], SuiteRun]


def verify_cilium_phases(directory: Path, step: Step, run_pytest: RunPytest) -> None:
    """Verify phases E, D and D2 in the runbook's order, and then the pod network."""
    with step("the bastion is provisioned: E.0 and E.1 PASS, exit 0"):
        installation.provision_bastion()
        run_pytest("before-cilium", select_gates("E.0", "E.1")).require_verdicts("PASS")
    with step("Cilium is installed: every gate of phase E PASS, exit 0"):
        installation.install_cilium()
        run_pytest("cilium", ("-m", "gate_e")).require_verdicts("PASS")
    with step("workers join: every gate of phases D and E PASS, exit 0"):
        lab.start_lab(topology.Phase.D)
        for phase in ("d", "e"):
            run_pytest(f"joined-{phase}", ("-m", f"gate_{phase}")).require_verdicts("PASS")
    with step(f"phase D2: all PASS but {_CONNECTIVITY}, whose filter is accepted"):
        require_only_filter_found(run_pytest("joined-d2", ("-m", "gate_d2")))
        Workstation(directory, lab.get_inventory_path()).run_suite(
            "accepted",
            f"--accept={_CONNECTIVITY}: the lab has no Envoy",
            "--operator=Machines Lab",
            f"--reports={directory / 'reports'}",
        )
    network.verify_healthy(directory, step)


def require_only_filter_found(result: SuiteRun) -> None:
    """Raise unless the filter of the connectivity test is all that the run has found."""
    findings = [
        finding["seen"]
        for line in result.log_lines
        if line.get("kind") == "gate" and line["gate"] == _CONNECTIVITY
        for finding in line.get("found", {}).get("findings", ())
    ]
    not_passed = [gate for gate, verdict in result.verdicts.items() if verdict != "PASS"]
    if not_passed != [_CONNECTIVITY] or [_FILTER_FINDING in text for text in findings] != [True]:
        raise UnexpectedResultError(
            f"not PASS: {not_passed}; {_CONNECTIVITY} found {findings}\n"
            + format_tail(result.output, 40)
        )
