"""`make machines`: the suite against the lab: healthy, its drills, and under each fault."""

from __future__ import annotations

import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from machines import (
    ceph_secret,
    dirs,
    faults,
    gateway_plan,
    health,
    health_faults,
    interrupted_restore,
    lab,
    outage_probe,
    planted_secrets,
    suite,
    testinfra_comparison,
    tofu_verification,
    topology,
)
from machines.build import build_layers
from machines.commands import format_tail
from machines.console import print_line
from machines.errors import LabError
from machines.expectation import select_gates
from machines.expectations import (
    AUTHORIZE_OPTION,
    CEPH_ROUTING_SELECTION,
    ENCRYPTION_STATUS_SELECTION,
    EXPECTATIONS_BY_FAULT,
    EXPECTED_BEFORE_PHASE_B,
    EXPECTED_BEFORE_ROUTING,
    EXPECTED_WHEN_HEALTHY,
    READ_ONLY_SELECTION,
    SECRET_IN_ETCD_SELECTION,
    SEQUENTIAL_FAULTS,
    UNSUPPORTED_D2_GATES,
    UNSUPPORTED_E_GATES,
    WORKERS_JOINED_SELECTION,
    build_f0_expectation,
)
from machines.suite import UnexpectedResultError
from machines.tofu_cases import CASES

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence
    from pathlib import Path

    from machines.expectation import Expectation
    from machines.fault import Fault
    from machines.suite import SuiteRun

DRILLS_STAGE: Final = "drills"
"""Chosen like a fault: the drills of the control planes alone."""

SEAL_STAGE: Final = "seal"
"""Chosen like a fault: a restore that loses its runner, or the bastion, at each kind of step."""

WORKERS_STAGE: Final = "workers"
"""Chosen like a fault: the workers' phases and drills alone."""

PLANS_STAGE: Final = "plans"
"""Chosen like a fault: the plans of OpenTofu alone, for which no machine is needed."""

TESTINFRA_STAGE: Final = "testinfra"
"""Chosen like a fault: a Molecule-style file, run by the suite and by plain testinfra."""

HEALTH_STAGE: Final = "health"
"""Chosen like a fault: the health command under five real faults. A full run leaves it out."""

CEPH_STAGE: Final = "ceph"
"""Chosen like a fault: the workers, then the nodes' way to Ceph."""


@dataclass(slots=True)
class StepCounter:
    """Steps that passed and failed, each told in one line as it ends."""

    passed: int = 0
    failed: int = 0

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Count and tell one step; `UnexpectedResultError` and `LabError` make it a failed one."""
        started = time.monotonic()
        try:
            yield
        except (UnexpectedResultError, LabError) as reason:
            self.failed += 1
            print_line(f"FAILED  {name}  {time.monotonic() - started:.1f} s\n{reason}")
        else:
            self.passed += 1
            print_line(f"passed  {name}  {time.monotonic() - started:.1f} s")


@dataclass(slots=True)
class AcceptanceRun:
    """One acceptance run. `folder` keeps the reports and what each pytest run printed."""

    folder: Path
    counter: StepCounter = field(default_factory=StepCounter)

    def run(self, selected: list[str]) -> None:
        """Plans, a healthy run, drills, faults, workers, Ceph, or only what is chosen of them."""
        if not selected or PLANS_STAGE in selected:
            self._verify_tofu_plans()
        if selected == [PLANS_STAGE]:
            return
        if not selected or TESTINFRA_STAGE in selected:
            with self.counter.step("a Molecule-style file: the results agree with plain testinfra"):
                lab.start_lab(lab.get_current_phase() or topology.Phase.ZERO)
                testinfra_comparison.compare_with_testinfra(self.folder / TESTINFRA_STAGE)
        if selected == [TESTINFRA_STAGE]:
            return
        if selected != [HEALTH_STAGE]:
            self._run_runbook_phases(selected)
        if HEALTH_STAGE in selected:
            health_faults.verify_health_faults(self.folder, self.counter.step)
        with self.counter.step("no secret value is in what was written or printed"):
            if found := planted_secrets.check_no_secrets_leaked(
                self.folder, planted_secrets.collect_planted_secrets()
            ):
                raise UnexpectedResultError("\n".join(found))

    def _run_runbook_phases(self, selected: list[str]) -> None:
        """Run the runbook's phases in order, with the chosen drills and faults."""
        wanted = [fault for fault in faults.FAULTS if not selected or fault.name in selected]
        if lab.get_current_phase() in {None, topology.Phase.ZERO}:
            self._verify_preconditions()
        with self.counter.step("up"):
            lab.start_lab(topology.Phase.C)
        with self.counter.step(f"healthy lab: {EXPECTED_WHEN_HEALTHY}"):
            self._require_expectation(EXPECTED_WHEN_HEALTHY, reports=self.folder / "reports")
        if not selected or SEAL_STAGE in selected:
            for case in interrupted_restore.CASES if selected else interrupted_restore.CASES[:1]:
                with self.counter.step(f"{case}: all three servers come back by themselves"):
                    interrupted_restore.verify_interrupted_restore(
                        case, self._copy_reports(f"seal-{interrupted_restore.CASES.index(case)}")
                    )
        if not selected or DRILLS_STAGE in selected:
            self._verify_drills()
        first = [fault for fault in wanted if not fault.phase.includes(topology.Phase.D)]
        self._verify_faults(first, EXPECTED_WHEN_HEALTHY.selection)
        of_workers = [fault for fault in wanted if fault.phase is topology.Phase.D]
        of_ceph = [fault for fault in wanted if fault.phase is topology.Phase.F]
        if of_workers or of_ceph or {WORKERS_STAGE, CEPH_STAGE} & set(selected):
            self._verify_worker_phases()
        if of_ceph or CEPH_STAGE in selected:
            self._verify_ceph_routing()
        self._verify_faults(of_ceph, (*CEPH_ROUTING_SELECTION, *select_gates("0.8", "F2.enc-ii")))
        self._verify_faults(of_workers, (*WORKERS_JOINED_SELECTION, *select_gates("F0.plan")))

    def _verify_tofu_plans(self) -> None:
        """What the real OpenTofu plans, judged by the suite."""
        with self.counter.step(f"{len(CASES)} plans of OpenTofu: the right verdict on each"):
            layer, folder = build_layers().rke2, dirs.get_cache_dir() / "plans"
            tofu_verification.create_plans(folder, layer)
            if wrong := tofu_verification.check_plan_verdicts(folder, layer):
                raise UnexpectedResultError("\n".join(wrong))

    def _verify_preconditions(self) -> None:
        """Phase 0 before there is a cluster."""
        with self.counter.step("machines without RKE2"):
            lab.start_lab(topology.Phase.ZERO)
        with self.counter.step(f"before phase B: {EXPECTED_BEFORE_PHASE_B}"):
            self._require_expectation(EXPECTED_BEFORE_PHASE_B, reports=self.folder / "reports")

    def _verify_drills(self) -> None:
        """Phase C with its drills beside an independent measurement, then the restore."""
        record = self.folder / "witness.jsonl"
        with self.counter.step("phase C with its drills: every gate PASS, exit 0"):
            with outage_probe.probe_api_from_bastion(record):
                drilled = self._run_pytest("drills-c", ("-m", "gate_c", AUTHORIZE_OPTION))
            drilled.require_verdicts("PASS")
            with self.counter.step("C.5: its outage is what the bastion measured by itself"):
                print_line(f"  {_compare_outage_durations(drilled.log_lines, record)}")
        with self.counter.step("snapshot, outage, restore: every gate PASS or ATTESTED, exit 0"):
            self._run_pytest("drills-f6", ("-m", "destructive", AUTHORIZE_OPTION)).require_verdicts(
                "PASS", "ATTESTED"
            )
        with self.counter.step("restored: every gate PASS, exit 0"):
            self._require_all_pass("restored", READ_ONLY_SELECTION)

    def _verify_worker_phases(self) -> None:
        """Phases D, D2 and W; what only a real Cilium could answer is not asked."""
        reports = self.folder / "reports"
        with self.counter.step("workers join"):
            lab.start_lab(topology.Phase.D)
            suite.attest_unsupported_gates(reports, UNSUPPORTED_E_GATES)
        with self.counter.step("joined: phases B and C say the same, every gate PASS, exit 0"):
            self._require_all_pass("joined-control-planes", READ_ONLY_SELECTION)
        with self.counter.step("joined: phase D and D2's real part PASS, exit 0"):
            self._require_all_pass("joined", WORKERS_JOINED_SELECTION)
            # E.6 counts only if it was recorded after the log saw the workers join.
            suite.attest_unsupported_gates(reports, ("E.6", *UNSUPPORTED_D2_GATES))
        with self.counter.step("health: every check except Cilium and Hubble passes, exit 0"):
            health.prepare_for_health_run()
            health.require_health_passes(self._copy_reports("health"))
        with self.counter.step("drain and reboot of workers: every gate PASS, exit 0"):
            self._require_all_pass("workers-w", ("-m", "gate_w", AUTHORIZE_OPTION))
        with self.counter.step("the saved plan of the gateway's leg: PASS, its apply ATTESTED"):
            self._require_expectation(
                build_f0_expectation(gateway_plan.get_plan_sha256()), reports=reports
            )

    def _verify_ceph_routing(self) -> None:
        """The nodes' way to Ceph (F1), before the flip and after it."""
        with self.counter.step("before the flip: what follows it is BLOCKED, nothing FAIL"):
            self._require_expectation(EXPECTED_BEFORE_ROUTING, reports=self.folder / "reports")
        with self.counter.step("the gateway gets its leg, the flip is committed and applied"):
            lab.start_lab(topology.Phase.F)
        with self.counter.step("routed: every gate of F1 PASS or ATTESTED, exit 0"):
            self._run_pytest("ceph-routed", CEPH_ROUTING_SELECTION).require_verdicts(
                "PASS", "ATTESTED"
            )
        with self.counter.step("encryption, before the Ceph Secret is made: PASS, exit 0"):
            self._require_all_pass("ceph-encryption", ENCRYPTION_STATUS_SELECTION)
        with self.counter.step("the Ceph Secret in etcd: PASS, exit 0"):
            ceph_secret.recreate_ceph_secret()
            self._require_all_pass("ceph-secret", SECRET_IN_ETCD_SELECTION)

    def _verify_faults(self, group: Sequence[Fault], final_selection: Sequence[str]) -> None:
        """One after the other, then one run which shows that none has left anything."""
        for fault in group:
            self._verify_fault(fault)
        if group:
            with self.counter.step(f"{len(group)} faults mended: every gate holds, exit 0"):
                self._run_pytest(f"{group[-1].name}-mended", final_selection).require_verdicts(
                    "PASS", "ATTESTED"
                )

    def _verify_fault(self, fault: Fault) -> None:
        print_line(f"{fault.name}: {fault.summary}")
        with self.counter.step(f"{fault.name}: break"):
            fault.activate()
        if fault.is_active:
            with ThreadPoolExecutor(1 if fault.name in SEQUENTIAL_FAULTS else None) as runs:
                list(
                    runs.map(
                        partial(self._verify_fault_expectation, fault),
                        EXPECTATIONS_BY_FAULT[fault.name],
                    )
                )
        with self.counter.step(f"{fault.name}: mend"):
            fault.deactivate()
            lab.wait_until_healthy()

    def _verify_fault_expectation(self, fault: Fault, expectation: Expectation) -> None:
        """On a copy of the log, so that what is red under one fault bars nothing under the next."""
        if fault.name.startswith("controller-disk"):
            reports = faults.get_small_disk_path()
        elif fault.name in SEQUENTIAL_FAULTS:
            reports = self.folder / "reports"
        else:
            reports = self._copy_reports(f"{fault.name}-{expectation.name}")
        with self.counter.step(f"{fault.name}: {expectation}"):
            self._require_expectation(expectation, reports=reports, name_prefix=f"{fault.name}-")

    def _copy_reports(self, name: str) -> Path:
        return shutil.copytree(self.folder / "reports", self.folder / name)

    def _require_all_pass(self, name: str, selection: Sequence[str]) -> None:
        self._run_pytest(name, selection).require_verdicts("PASS")

    def _require_expectation(
        self, expectation: Expectation, *, reports: Path, name_prefix: str = ""
    ) -> None:
        name = f"{name_prefix}{expectation.name}"
        seen = suite.run_suite(
            expectation.selection, reports=reports, output=self.folder / f"{name}.txt"
        )
        complaints = expectation.check_run_matches(seen.exit_code, seen.verdicts, seen.output)
        if expectation.expects_healthy_lab:
            complaints += lab.check_lab_healthy(lab.LabState.load().phase)
        if complaints:
            raise UnexpectedResultError("\n".join([*complaints, format_tail(seen.output, 40)]))

    def _run_pytest(self, name: str, selection: Sequence[str]) -> SuiteRun:
        output = self.folder / f"{name}.txt"
        return suite.run_suite(selection, reports=self.folder / "reports", output=output)


def run_acceptance(*, selected: list[str], keep_lab: bool) -> int:
    """Build, start, judge, stop. The exit status: 0 when every step passed.

    Raises:
        LabError: a chosen fault does not exist, or the build failed.
    """
    started = time.monotonic()
    for name in selected:
        if name not in {
            DRILLS_STAGE,
            PLANS_STAGE,
            SEAL_STAGE,
            TESTINFRA_STAGE,
            WORKERS_STAGE,
            CEPH_STAGE,
            HEALTH_STAGE,
        }:
            faults.get_fault(name)
    folder = dirs.make_private_dir(dirs.get_cache_dir()) / "acceptance"
    shutil.rmtree(folder, ignore_errors=True)
    acceptance = AcceptanceRun(dirs.make_private_dir(folder))
    try:
        acceptance.run(selected)
    finally:
        if not keep_lab:
            lab.stop_lab()
    score = acceptance.counter
    print_line(f"reports and outputs: {folder}")
    print_line(f"{score.passed} passed, {score.failed} failed in {time.monotonic() - started:.1f}s")
    return 1 if score.failed else 0


def _compare_outage_durations(log_lines: Iterable[Mapping[str, Any]], probe_log: Path) -> str:
    start, end, suite_s = outage_probe.get_drill_timing(log_lines, "C.5")
    own = outage_probe.measure_longest_outage(
        outage_probe.read_probe_samples(probe_log), start, end
    )
    told = f"the suite measured {suite_s:.2f} s, the bastion by itself {own:.2f} s"
    if abs(suite_s - own) > outage_probe.TOLERANCE_SECONDS or not own:
        raise UnexpectedResultError(
            f"{told}: they may differ by {outage_probe.TOLERANCE_SECONDS} s"
        )
    return told
