"""The acceptance run of `make machines`.

It runs the suite against the healthy lab, then with drills, and then with each fault.
"""

import shutil
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from machines import (
    ceph_secret,
    ceph_verification,
    dirs,
    drill_safety,
    faults,
    freeze,
    gateway_plan,
    health,
    health_faults,
    interrupted_restore,
    lab,
    outage_probe,
    planted_secrets,
    preflight,
    ssh_discovery,
    suite,
    tarballs,
    testinfra_comparison,
    tofu_verification,
    topology,
    upgrade,
)
from machines.argocd.stage import verify_argocd
from machines.build import build_layers
from machines.cilium.directory import get_cilium_dir
from machines.cilium.stage import verify_cilium_phases
from machines.commands import format_tail, run_command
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
    PHASE_C_DRILLS,
    READ_ONLY_SELECTION,
    SECRET_IN_ETCD_SELECTION,
    SEQUENTIAL_FAULTS,
    UNSUPPORTED_D2_GATES,
    UNSUPPORTED_E_GATES,
    WORKERS_JOINED_SELECTION,
    build_f0_expectation,
)
from machines.gobuild import ETCD_MODULE, build_go_module
from machines.pods.first_contact import verify_first_contact
from machines.pods.stages import POD_SELECTIONS, run_pod_stages
from machines.stages import STANDALONE_STAGES, Stage, resolve_selection
from machines.suite import UnexpectedResultError
from machines.tofu_cases import CASES
lazy from machines.expectation import Expectation
lazy from machines.fault import Fault
lazy from machines.suite import SuiteRun


@dataclass(slots=True)
class StepCounter:
    """A counter of passed and failed steps that prints one line as each step ends."""

    passed: int = 0
    failed: int = 0

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Count the enclosed step and print its result.

        The step fails if it raises `UnexpectedResultError` or `LabError`, which is not propagated.
        """
        started = time.monotonic()
        try:
            yield
        except (UnexpectedResultError, LabError) as error:
            self.failed += 1
            print_line(f"FAILED  {name}  {time.monotonic() - started:.1f} s\n{error}")
        else:
            self.passed += 1
            print_line(f"passed  {name}  {time.monotonic() - started:.1f} s")


@dataclass(slots=True)
class AcceptanceRun:
    """One acceptance run. `folder` holds the reports and the output of each pytest run."""

    folder: Path
    counter: StepCounter = field(default_factory=StepCounter)

    def run(self, selected: frozenset[str]) -> None:
        """Run the selected stages and faults, and those that need real pods last."""
        if Stage.FIRST_CONTACT in selected:
            verify_first_contact(self.folder / Stage.FIRST_CONTACT, self.counter.step)
            selected -= {Stage.FIRST_CONTACT}
        if with_kwok := selected.difference(POD_SELECTIONS, {Stage.ARGOCD}):
            self._run_with_kwok(with_kwok)
        if Stage.ARGOCD in selected:
            verify_argocd(self.folder / Stage.ARGOCD, self.counter.step)
        if not selected.isdisjoint(POD_SELECTIONS):
            run_pod_stages(selected, self.folder, self.counter.step)
            self._verify_no_secret_leaked()

    def _run_with_kwok(self, selected: frozenset[str]) -> None:
        """Run the selected stages and faults on the runbook's lab."""
        if Stage.PLANS in selected:
            self._verify_tofu_plans()
        if Stage.SNAPSHOTS in selected:
            with self.counter.step("snapshots: every damage that stops real etcd is refused"):
                helper = [sys.executable, "-m", "selftests.machines.real_etcd"]
                run_command(
                    [*helper, str(build_go_module(ETCD_MODULE))], cwd=dirs.PROJECT_ROOT, timeout=900
                )
        if Stage.PREFLIGHT in selected:
            preflight.verify_preflight(self.folder / Stage.PREFLIGHT, self.counter.step)
        if Stage.TESTINFRA in selected:
            with self.counter.step("a Molecule-style file: the results agree with plain testinfra"):
                lab.start_lab(lab.get_current_phase() or topology.Phase.ZERO)
                testinfra_comparison.compare_with_testinfra(self.folder / Stage.TESTINFRA)
            with self.counter.step("under systemd, a fault and an undo do what they do in `sh -c`"):
                helper = [sys.executable, "-m", "selftests.machines.real_systemd"]
                run_command(helper, cwd=dirs.PROJECT_ROOT, timeout=180)
        if selected <= {Stage.PLANS, Stage.SNAPSHOTS, Stage.PREFLIGHT, Stage.TESTINFRA}:
            return
        if selected - STANDALONE_STAGES:
            self._run_runbook_phases(selected)
        if Stage.CEPH_STORAGE in selected:
            folder = self.folder / Stage.CEPH_STORAGE
            ceph_verification.verify_ceph_storage(folder, self.counter.step)
        if Stage.SSH in selected:
            ssh_discovery.verify_discovery(self.folder / Stage.SSH, self.counter.step)
        if Stage.HEALTH in selected:
            health_faults.verify_health_faults(self.folder, self.counter.step)
        if Stage.UPGRADE in selected:
            upgrade.verify_upgrade(self.folder / Stage.UPGRADE, self.counter.step)
        self._verify_no_secret_leaked()

    def _verify_no_secret_leaked(self) -> None:
        """Search the reports and all output for the secrets of the running lab."""
        with self.counter.step("no secret value appears in the reports or the output"):
            if leaks := planted_secrets.check_no_secrets_leaked(
                self.folder, planted_secrets.collect_planted_secrets()
            ):
                raise UnexpectedResultError("\n".join(leaks))

    def _run_runbook_phases(self, selected: frozenset[str]) -> None:
        """Run the runbook's phases in order, with the chosen drills and faults."""
        selected_faults = [fault for fault in faults.FAULTS if fault.name in selected]
        if lab.get_current_phase() in {None, topology.Phase.ZERO}:
            self._verify_preconditions()
            if tarballs.is_real_rke2():
                with self.counter.step("one server: every gate of phase B PASS, exit 0"):
                    lab.start_lab(topology.Phase.B)
                    self._require_all_pass("first-server", ("-m", "gate_b"))
        with self.counter.step("up"):
            lab.start_lab(topology.Phase.C)
        with self.counter.step(f"healthy lab: {EXPECTED_WHEN_HEALTHY}"):
            self._require_expectation(EXPECTED_WHEN_HEALTHY, reports=self.folder / "reports")
        if selected & {Stage.SEAL, Stage.FIRST_SEAL}:
            for case in interrupted_restore.CASES[: None if Stage.SEAL in selected else 1]:
                with self.counter.step(f"{case}: all three servers recover without help"):
                    interrupted_restore.verify_interrupted_restore(
                        case, self._copy_reports(f"seal-{interrupted_restore.CASES.index(case)}")
                    )
        if Stage.DRILL_SAFETY in selected:
            drill_safety.verify_drill_safety(self.folder / "reports", self.counter.step)
        if Stage.FREEZE in selected:
            freeze.verify_freeze(self._copy_reports(Stage.FREEZE), self.counter.step)
        if Stage.DRILLS in selected:
            self._verify_drills()
        server_faults = [
            fault for fault in selected_faults if not fault.phase.includes(topology.Phase.D)
        ]
        self._verify_faults(server_faults, EXPECTED_WHEN_HEALTHY.selection)
        worker_faults = [fault for fault in selected_faults if fault.phase is topology.Phase.D]
        ceph_faults = [fault for fault in selected_faults if fault.phase is topology.Phase.F]
        if worker_faults or ceph_faults or selected & {Stage.WORKERS, Stage.CEPH}:
            self._verify_worker_phases(after_drills=Stage.DRILLS in selected)
        if ceph_faults or Stage.CEPH in selected:
            self._verify_ceph_routing()
        self._verify_faults(
            ceph_faults, (*CEPH_ROUTING_SELECTION, *select_gates("0.8", "F2.enc-ii"))
        )
        self._verify_faults(worker_faults, (*WORKERS_JOINED_SELECTION, *select_gates("F0.plan")))

    def _verify_tofu_plans(self) -> None:
        """Create plans with the real OpenTofu and verify the suite's verdict on each."""
        with self.counter.step(f"{len(CASES)} OpenTofu plans: each gets the expected verdict"):
            layer, directory = build_layers().rke2, dirs.get_cache_dir() / "plans"
            tofu_verification.create_plans(directory, layer)
            if problems := tofu_verification.check_plan_verdicts(directory, layer):
                raise UnexpectedResultError("\n".join(problems))

    def _verify_preconditions(self) -> None:
        """Verify phase 0 on machines that have no cluster yet."""
        with self.counter.step("machines without RKE2"):
            lab.start_lab(topology.Phase.ZERO)
        with self.counter.step(f"before phase B: {EXPECTED_BEFORE_PHASE_B}"):
            self._require_expectation(EXPECTED_BEFORE_PHASE_B, reports=self.folder / "reports")

    def _verify_drills(self) -> None:
        """Run the drills of phase C while measuring the outage independently, then the restore."""
        probe_log = self.folder / "witness.jsonl"
        with self.counter.step("phase C with its drills: every gate PASS, exit 0"):
            with outage_probe.probe_api_from_bastion(probe_log):
                result = self._run_pytest("drills-c", ("-m", "gate_c", AUTHORIZE_OPTION))
            result.require_verdicts("PASS")
            with self.counter.step("C.5: the outage matches the bastion's independent measurement"):
                print_line(f"  {outage_probe.compare_outages(result.log_lines, probe_log)}")
        with self.counter.step("snapshot, outage, restore: every gate PASS or ATTESTED, exit 0"):
            self._run_pytest("drills-f6", ("-m", "destructive", AUTHORIZE_OPTION)).require_verdicts(
                "PASS", "ATTESTED"
            )
        self._verify_phase_c_again("F6")
        with self.counter.step("restored: every gate PASS, exit 0"):
            self._require_all_pass("restored", READ_ONLY_SELECTION)

    def _verify_phase_c_again(self, phase: str) -> None:
        """Require that phase C passes after this later phase, without repeating a drill."""
        with self.counter.step(f"after {phase}: `pytest -m gate_c` runs no drill, exit 0"):
            result = self._run_pytest(f"gate-c-after-{phase.lower()}", ("-m", "gate_c"))
            result.require_verdicts("PASS")
            if repeated := [gate for gate in PHASE_C_DRILLS if gate in result.verdicts]:
                raise UnexpectedResultError(f"the drills {repeated} got a new verdict")

    def _verify_worker_phases(self, *, after_drills: bool) -> None:
        """Verify phases E, D, D2 and W."""
        reports = self.folder / "reports"
        if get_cilium_dir():
            verify_cilium_phases(self.folder, self.counter.step, self._run_pytest)
        else:
            self._verify_workers_without_cilium(reports)
        with self.counter.step("joined: every gate of phases B and C is still PASS, exit 0"):
            self._require_all_pass("joined-control-planes", READ_ONLY_SELECTION)
        if after_drills:
            self._verify_phase_c_again("D")
        with self.counter.step("health: every check that the lab supports passes, exit 0"):
            health.prepare_for_health_run()
            health.require_health_passes(self._copy_reports("health"))
        with self.counter.step("drain and reboot of workers: every gate PASS, exit 0"):
            self._require_all_pass("workers-w", ("-m", "gate_w", AUTHORIZE_OPTION))
        if tarballs.is_real_rke2():
            print_line("left out  the saved plan for the gateway, which does not involve RKE2")
            return
        with self.counter.step(
            "the saved plan for the gateway's Ceph NIC: PASS, its apply ATTESTED"
        ):
            self._require_expectation(
                build_f0_expectation(gateway_plan.get_plan_sha256()), reports=reports
            )

    def _verify_workers_without_cilium(self, reports: Path) -> None:
        """Verify phases D and D2, and attest the gates that need a real Cilium."""
        with self.counter.step("workers join"):
            lab.start_lab(topology.Phase.D)
            suite.attest_unsupported_gates(reports, UNSUPPORTED_E_GATES)
        with self.counter.step("joined: phase D and the supported gates of D2 PASS, exit 0"):
            self._require_all_pass("joined", WORKERS_JOINED_SELECTION)
            # E.6 counts only if it was recorded after the log saw the workers join.
            suite.attest_unsupported_gates(reports, ("E.6", *UNSUPPORTED_D2_GATES))

    def _verify_ceph_routing(self) -> None:
        """Verify the gates of phase F1 before and after Ceph routing is enabled."""
        with self.counter.step(
            "before Ceph routing is enabled: the later gates are BLOCKED, none FAIL"
        ):
            self._require_expectation(EXPECTED_BEFORE_ROUTING, reports=self.folder / "reports")
        with self.counter.step("the gateway gets its Ceph NIC, and routing is enabled"):
            lab.start_lab(topology.Phase.F)
        with self.counter.step("routed: every gate of F1 PASS or ATTESTED, exit 0"):
            self._run_pytest("ceph-routed", CEPH_ROUTING_SELECTION).require_verdicts(
                "PASS", "ATTESTED"
            )
        with self.counter.step("encryption, before the Ceph Secret is created: PASS, exit 0"):
            self._require_all_pass("ceph-encryption", ENCRYPTION_STATUS_SELECTION)
        with self.counter.step("the Ceph Secret in etcd: PASS, exit 0"):
            ceph_secret.recreate_ceph_secret()
            self._require_all_pass("ceph-secret", SECRET_IN_ETCD_SELECTION)

    def _verify_faults(self, group: Sequence[Fault], final_selection: Sequence[str]) -> None:
        """Verify each fault in turn, then run `final_selection` to show that all were undone."""
        for fault in group:
            self._verify_fault(fault)
        if group:
            with self.counter.step(f"{len(group)} faults undone: every gate passes, exit 0"):
                self._run_pytest(f"{group[-1].name}-repaired", final_selection).require_verdicts(
                    "PASS", "ATTESTED"
                )

    def _verify_fault(self, fault: Fault) -> None:
        """Inject the fault, verify its expectations, and undo it."""
        print_line(f"{fault.name}: {fault.summary}")
        with self.counter.step(f"{fault.name}: break"):
            fault.activate()
        if fault.is_active:
            with ThreadPoolExecutor(1 if fault.name in SEQUENTIAL_FAULTS else None) as pool:
                list(
                    pool.map(
                        partial(self._verify_fault_expectation, fault),
                        EXPECTATIONS_BY_FAULT[fault.name],
                    )
                )
        with self.counter.step(f"{fault.name}: undo"):
            fault.deactivate()
            lab.wait_until_healthy()

    def _verify_fault_expectation(self, fault: Fault, expectation: Expectation) -> None:
        """Run the suite while the fault is active and compare the result with the expectation.

        Most runs use a copy of the apply log, so that a gate that fails under one fault blocks
        nothing under the next.
        """
        if fault.name.startswith("controller-disk"):
            reports = faults.get_small_disk_path()
        elif fault.name in SEQUENTIAL_FAULTS:
            reports = self.folder / "reports"
        else:
            reports = self._copy_reports(f"{fault.name}-{expectation.name}")
        with self.counter.step(f"{fault.name}: {expectation}"):
            self._require_expectation(expectation, reports=reports, name_prefix=f"{fault.name}-")

    def _copy_reports(self, name: str) -> Path:
        """Copy the reports directory to a sibling with that name, and return the copy's path."""
        return shutil.copytree(self.folder / "reports", self.folder / name)

    def _require_all_pass(self, name: str, selection: Sequence[str]) -> None:
        """Run the selected tests, and raise an error unless every verdict is PASS."""
        self._run_pytest(name, selection).require_verdicts("PASS")

    def _require_expectation(
        self, expectation: Expectation, *, reports: Path, name_prefix: str = ""
    ) -> None:
        """Run the suite and raise `UnexpectedResultError` unless it meets the expectation."""
        name = f"{name_prefix}{expectation.name}"
        result = suite.run_suite(
            expectation.selection, reports=reports, output=self.folder / f"{name}.txt"
        )
        problems = expectation.check_run_matches(result.exit_code, result.verdicts, result.output)
        if expectation.expects_healthy_lab:
            problems += lab.check_lab_healthy(lab.LabState.load().phase)
        if problems:
            raise UnexpectedResultError("\n".join([*problems, format_tail(result.output, 40)]))

    def _run_pytest(self, name: str, selection: Sequence[str]) -> SuiteRun:
        """Run the selected tests, save their output as `<name>.txt`, and return the result."""
        output = self.folder / f"{name}.txt"
        return suite.run_suite(selection, reports=self.folder / "reports", output=output)


def run_acceptance(*, selected: list[str], keep_lab: bool) -> int:
    """Build and start the lab, run the acceptance steps, and stop the lab.

    Returns:
        The exit status, which is 0 if every step passed.

    Raises:
        LabError: A selected fault does not exist, or the build failed.
    """
    started = time.monotonic()
    selection = resolve_selection(selected)
    directory = dirs.make_reports_dir()
    acceptance = AcceptanceRun(directory)
    try:
        acceptance.run(selection)
    finally:
        if not keep_lab:
            lab.stop_lab()
    counter = acceptance.counter
    print_line(f"reports and outputs: {directory}")
    print_line(
        f"{counter.passed} passed, {counter.failed} failed in {time.monotonic() - started:.1f}s"
    )
    return 1 if counter.failed else 0
