"""Compares the gates that precede the RBD driver with a real `rbd create` on every worker."""

from __future__ import annotations

import shutil
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from machines import (
    ceph_secret,
    ceph_storage,
    cluster,
    expectations,
    faults,
    gateway_plan,
    lab,
    planted_secrets,
    suite,
    topology,
)
from machines.commands import format_tail
from machines.container import Container
from machines.expectation import ALL_GATES, ATTESTED, FAIL, PASS, Expectation, select_gates
from machines.suite import UnexpectedResultError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from contextlib import AbstractContextManager
    from pathlib import Path

    from machines.topology import Machine

_GATES: Final = (*expectations.F1_MEASURED_GATES, "F2.enc-i", "F2.pre", "F2.enc-ii")
_WRONG_FSID: Final = "7d0c5b1e-42aa-4f6b-8c39-5e1d2a6f9b07"
_CREATE_TIMEOUT_SECONDS: Final = 20
"""A client waits forever for an OSD that it cannot reach. A healthy call takes about a second."""


@contextmanager
def _drop_osd_ports(machine: Machine, hook: str) -> Iterator[None]:
    """Drop the nodes' packets to the OSDs' ports in this netfilter hook of the machine."""
    ruleset = f"""
table inet osd_ports {{
    chain {hook} {{
        type filter hook {hook} priority filter; policy accept;
        ip saddr {topology.NODE_LAN} tcp dport 6800-7568 drop
    }}
}}
"""
    container = Container(machine)
    container.check_output("nft", "-f", "-", stdin=ruleset)
    try:
        yield
    finally:
        container.check_output("nft", "delete", "table", "inet", "osd_ports")


@contextmanager
def _remove_return_route() -> Iterator[None]:
    """Remove the Ceph host's route to the nodes."""
    fault = faults.get_fault("return-route-missing")
    fault.activate()
    try:
        yield
    finally:
        fault.deactivate()


@contextmanager
def _rename_pool() -> Iterator[None]:
    """Give the pool another name, so that the one in the settings does not exist."""
    ceph_storage.run_ceph("osd", "pool", "rename", ceph_storage.POOL, "renamed")
    try:
        yield
    finally:
        ceph_storage.run_ceph("osd", "pool", "rename", "renamed", ceph_storage.POOL)


@contextmanager
def _merge_wrong_fsid() -> Iterator[None]:
    """Put the fsid of another cluster into the driver's settings."""
    ceph_storage.merge_csi_settings(_WRONG_FSID)
    try:
        yield
    finally:
        ceph_storage.merge_csi_settings(ceph_storage.run_ceph("fsid"))


@dataclass(frozen=True, slots=True)
class Case:
    """A state of Ceph, and what the gates and `rbd create` must do in it.

    Attributes:
        arrange: Returns a context manager within which Ceph is in this state.
        gates: The allowed verdicts, as in `Expectation`.
        expected_text: A text that the run must print.
        creates_images: Whether `rbd create` succeeds on the workers.
        fsid: The fsid that the operator attests, unless it is Ceph's own.
    """

    name: str
    arrange: Callable[[], AbstractContextManager[None]]
    gates: Mapping[str, frozenset[str]]
    expected_text: str = ""
    creates_images: bool = False
    fsid: str = ""


CASES: Final = (
    Case(
        "osd-ports-dropped-on-gateway",
        partial(_drop_osd_ports, topology.GATEWAY, "forward"),
        {"F1.c": FAIL, "F1.3300": PASS, "F1.6789": PASS},
        "the gateway forwards no OSD port",
    ),
    Case(
        "osd-ports-dropped-on-host",
        partial(_drop_osd_ports, topology.MONITOR, "input"),
        {"F1": PASS | ATTESTED, "F2.pre": FAIL},
        "1 of 1 OSD host cannot be reached",
    ),
    Case("no-return-route", _remove_return_route, {"F1.c": PASS, "F1.ping": FAIL}, "return route"),
    Case("no-pool", _rename_pool, {"F1": PASS | ATTESTED, "F2.pre": FAIL}, "Ceph has no pool"),
    # `rbd` does not read the driver's settings, so only the gates can notice this mistake.
    Case(
        "wrong-fsid",
        _merge_wrong_fsid,
        {"F2.pre": FAIL},
        "the clusterID is not Ceph's fsid",
        creates_images=True,
        fsid=_WRONG_FSID,
    ),
    # This case comes last, so that it also shows that the others were undone.
    Case(
        "healthy",
        nullcontext,
        {ALL_GATES: PASS | ATTESTED, "F2.pre": ATTESTED},
        creates_images=True,
    ),
)


def verify_ceph_storage(folder: Path, step: Callable[[str], AbstractContextManager[None]]) -> None:
    """Bring the lab to phase F, and verify each case on its own copy of the apply log."""
    folder.mkdir()
    is_ready = False
    with step("Ceph runs, and the gates before F2.pre have passed"):
        lab.start_lab(topology.Phase.F)
        _pass_earlier_gates(folder)
        is_ready = True
    if not is_ready:
        return
    for case in CASES:
        outcome = "succeeds" if case.creates_images else "fails"
        with step(f"{case.name}: `rbd create` {outcome}, and the gates have the right verdicts"):
            _verify_case(case, folder)
    with step("the suite's Ceph user cannot create an image, and its key is in no report"):
        _verify_suite_user(folder)


def _pass_earlier_gates(folder: Path) -> None:
    """Fill the apply log up to the creation of the Ceph Secret. The drills are only adopted."""
    reports = folder / "reports"

    def run(name: str, selection: Sequence[str]) -> None:
        result = suite.run_suite(selection, reports=reports, output=folder / f"{name}.txt")
        result.require_verdicts("PASS", "ATTESTED")

    record = "Machines Lab: other stages test this phase"
    run("servers", [f"--adopt=b={record}"])
    suite.attest_unsupported_gates(reports, expectations.UNSUPPORTED_E_GATES)
    run("workers", expectations.WORKERS_JOINED_SELECTION)
    suite.attest_unsupported_gates(reports, ("E.6", *expectations.UNSUPPORTED_D2_GATES))
    run("worker-drills", [f"--adopt=w={record}"])
    run("plan", expectations.build_f0_expectation(gateway_plan.get_plan_sha256()).selection)
    run("routing", expectations.CEPH_ROUTING_SELECTION)
    # An earlier stage may have created the Secret, which must not exist before F2.enc-i.
    namespace_option = f"--namespace={ceph_secret.NAMESPACE}"
    cluster.kubectl("delete", "secret", ceph_secret.NAME, namespace_option, "--ignore-not-found")
    run("encryption", expectations.ENCRYPTION_STATUS_SELECTION)
    # Timestamps have whole seconds, so only a Secret from a later second proves the order.
    time.sleep(1)
    ceph_secret.recreate_ceph_secret()


def _verify_case(case: Case, folder: Path) -> None:
    """Run the gates and `rbd create` in the case's state, and raise if either is unexpected."""
    reports = shutil.copytree(folder / "reports", folder / case.name)
    fsid = case.fsid or ceph_storage.run_ceph("fsid")
    attestation = f"clusterID {fsid} is the fsid, pool {ceph_storage.POOL} is dedicated"
    selection = (
        *select_gates(*_GATES),
        "--operator=Machines Lab",
        f"--attest=F2.pre={attestation}",
    )
    with case.arrange(), ThreadPoolExecutor(len(topology.WORKERS)) as pool:
        attempts = {worker.name: pool.submit(_create_image, worker) for worker in topology.WORKERS}
        result = suite.run_suite(selection, reports=reports, output=folder / f"{case.name}.txt")
        statuses = {name: attempt.result() for name, attempt in attempts.items()}
    if problems := check_case(case, result, statuses):
        raise UnexpectedResultError("\n".join([*problems, format_tail(result.output, 40)]))


def check_case(case: Case, result: suite.SuiteRun, statuses: Mapping[str, int]) -> list[str]:
    """Return how the run, and each worker's exit status of `rbd create`, differ from the case."""
    must_be_green = not any(statuses.values()) and not case.fsid
    expectation = Expectation(
        case.name,
        selection=(),
        gates=case.gates,
        exit_codes=frozenset({0 if must_be_green else 1}),
        expected_texts=(case.expected_text,),
    )
    problems = expectation.check_run_matches(result.exit_code, result.verdicts, result.output)
    problems += [
        f"{worker}: `rbd create` unexpectedly exited with status {status}"
        for worker, status in statuses.items()
        if (status == 0) != case.creates_images
    ]
    return problems


def _verify_suite_user(folder: Path) -> None:
    """Raise unless the suite's user can only read, and its key has stayed on the workers."""
    user = ceph_storage.SUITE_USER
    worker = topology.WORKERS[0]
    # F2.d runs these two commands, but that gate needs the driver.
    options = (ceph_storage.POOL, "--id", user, "--format", "json")
    Container(worker).check_output("rbd", "ls", *options)
    Container(worker).check_output("rbd", "trash", "ls", "--all", *options)
    if _create_image(worker, user) == 0:
        raise UnexpectedResultError(f"client.{user} has created an image, but may only read")
    keys = {f"the key of client.{user}": ceph_storage.run_ceph("auth", "get-key", f"client.{user}")}
    if leaks := planted_secrets.check_no_secrets_leaked(folder, keys):
        raise UnexpectedResultError("\n".join(leaks))


def _create_image(worker: Machine, user: str = ceph_storage.DRIVER_USER) -> int:
    """Try to create an image with a new name from this worker, and return the exit status."""
    image = f"{ceph_storage.POOL}/{uuid.uuid4()}"
    create = ["rbd", "--id", user, "create", "--size=1G", "--image-feature=layering", image]
    argv = ["timeout", "--kill-after=2", str(_CREATE_TIMEOUT_SECONDS), *create]
    return Container(worker).run(argv, timeout=2 * _CREATE_TIMEOUT_SECONDS).returncode
