"""Compares the gates that precede the RBD driver with a real `rbd create` on every worker."""

import shutil
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from machines import (
    ceph_secret,
    ceph_storage,
    cluster,
    expectations,
    faults,
    gateway_plan,
    lab,
    network,
    planted_secrets,
    suite,
    topology,
)
from machines.commands import format_tail
from machines.container import Container
from machines.expectation import ALL_GATES, ATTESTED, FAIL, PASS, Expectation, select_gates
from machines.suite import UnexpectedResultError
lazy from machines.topology import Machine

_GATES: Final = (*expectations.F1_MEASURED_GATES, "F2.enc-i", "F2.pre", "F2.enc-ii")
_WRONG_FSID: Final = "7d0c5b1e-42aa-4f6b-8c39-5e1d2a6f9b07"
_CREATE_TIMEOUT_SECONDS: Final = 20
"""A client waits forever for an OSD that it cannot reach. A healthy call takes about a second."""
_KEY_PATH: Final = "/etc/ceph/driver.key"
_GREEN: Final = {ALL_GATES: PASS | ATTESTED, "F2.pre": ATTESTED}
_LOGIN_WARNING: Final = "login and capabilities are untested until F2.bound"
_PLACEMENT_GROUPS: Final = "placement groups"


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


@contextmanager
def _lower_switch_mtu() -> Iterator[None]:
    """Let the switch silently drop large frames to and from the gateway's Ceph interface."""
    network.set_bridge_port_mtu(topology.CEPH_INTERFACE, 1400)
    try:
        yield
    finally:
        network.set_bridge_port_mtu(topology.CEPH_INTERFACE, 1500)


@contextmanager
def _replace_pool(rule: str = "replicated_rule", *, active: bool = True) -> Iterator[None]:
    """Replace the pool with one that has this CRUSH rule, and has had no `rbd pool init`."""
    pool = ceph_storage.POOL
    with _rename_pool():
        ceph_storage.run_ceph("osd", "pool", "create", pool, "1", "1", "replicated", rule)
        try:
            ceph_storage.wait_for_placement_groups(active=active)
            yield
        finally:
            ceph_storage.run_ceph("osd", "pool", "rm", pool, pool, "--yes-i-really-really-mean-it")
    ceph_storage.wait_for_placement_groups(active=True)


@contextmanager
def _select_no_osd() -> Iterator[None]:
    """Replace the pool with one whose CRUSH rule selects no OSD."""
    ceph_storage.run_ceph("osd", "crush", "add-bucket", "empty", "root")
    ceph_storage.run_ceph("osd", "crush", "rule", "create-replicated", "no-osd", "empty", "host")
    with _replace_pool("no-osd", active=False):
        yield


@contextmanager
def _require_two_replicas() -> Iterator[None]:
    """Replace the pool with one that needs more OSDs than the lab has."""
    with _replace_pool():
        for setting in ("size", "min_size"):
            ceph_storage.run_ceph("osd", "pool", "set", ceph_storage.POOL, setting, "2")
        ceph_storage.wait_for_placement_groups(active=False)
        yield


@contextmanager
def _lower_limit(command: Sequence[str], low: str, default: str) -> Iterator[None]:
    """Set one of Ceph's limits so low that the pool is full."""
    ceph_storage.run_ceph(*command, low)
    try:
        ceph_storage.wait_for_pool(full=True)
        yield
    finally:
        ceph_storage.run_ceph(*command, default)
        ceph_storage.wait_for_pool(full=False)


@contextmanager
def _fill_osd() -> Iterator[None]:
    """Make the OSD full. It raises the full ratio to the other two, so they are lowered too."""
    defaults = {"set-nearfull-ratio": "0.85", "set-backfillfull-ratio": "0.9"}
    low = "0.000001"
    try:
        for command in defaults:
            ceph_storage.run_ceph("osd", command, low)
        with _lower_limit(("osd", "set-full-ratio"), low, "0.95"):
            yield
    finally:
        for command, default in defaults.items():
            ceph_storage.run_ceph("osd", command, default)


@contextmanager
def _change_osd_caps(osd_caps: str) -> Iterator[None]:
    """Give the driver's user these capabilities on the OSDs."""
    caps = ceph_storage.CAPS_BY_USER[ceph_storage.DRIVER_USER]
    ceph_storage.set_driver_caps(caps | {"osd": osd_caps})
    try:
        yield
    finally:
        ceph_storage.set_driver_caps(caps)


@contextmanager
def _change_key(change: Callable[[str], str]) -> Iterator[None]:
    """Give the Secret and `rbd create` a changed copy of the driver's key."""
    key = ceph_storage.get_key(ceph_storage.DRIVER_USER)
    _install_key(change(key))
    try:
        yield
    finally:
        _install_key(key)


def _install_key(key: str) -> None:
    """Put the key into the Secret, and into the file from which `rbd create` reads it."""
    ceph_secret.recreate_ceph_secret(key)
    for worker in topology.WORKERS:
        Container(worker).write_file(_KEY_PATH, key, mode=0o600)


@dataclass(frozen=True, slots=True)
class Case:
    """A state of Ceph, and what the gates and `rbd create` must do in it.

    Attributes:
        arrange: Returns a context manager within which Ceph is in this state.
        gates: The allowed verdicts, as in `Expectation`.
        expected_text: A text that the run must print. If `rbd create` fails although the gates
            are green, this is the warning about it.
        creates_images: Whether `rbd create` succeeds on the workers, or None if that varies.
        fsid: The fsid that the operator attests, unless it is Ceph's own.
    """

    name: str
    arrange: Callable[[], AbstractContextManager[None]]
    gates: Mapping[str, frozenset[str]]
    expected_text: str = ""
    creates_images: bool | None = False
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
    Case("pool-not-initialized", _replace_pool, _GREEN, creates_images=True),
    # Only large messages are lost, so the creation of an image may succeed although writes hang.
    Case("mtu-black-hole", _lower_switch_mtu, {"F1.e": FAIL}, "MTU", creates_images=None),
    Case(
        "quota-reached",
        partial(
            _lower_limit, ("osd", "pool", "set-quota", ceph_storage.POOL, "max_objects"), "1", "0"
        ),
        {"F2.pre": FAIL},
        "has reached its quota",
    ),
    Case("osd-full", _fill_osd, {"F2.pre": FAIL}, "is full or paused"),
    Case("min-size", _require_two_replicas, {"F2.pre": FAIL}, "too few OSDs are up"),
    Case("pgs-inactive", _select_no_osd, _GREEN, f"Ceph has inactive {_PLACEMENT_GROUPS}"),
    Case(
        "caps-other-pool",
        partial(_change_osd_caps, "profile rbd pool=other"),
        _GREEN,
        _LOGIN_WARNING,
    ),
    Case(
        "caps-read-only",
        partial(_change_osd_caps, f"profile rbd-read-only pool={ceph_storage.POOL}"),
        _GREEN,
        _LOGIN_WARNING,
    ),
    Case(
        "wrong-key",
        partial(_change_key, lambda _: ceph_secret.CEPH_USER_KEY),
        _GREEN,
        _LOGIN_WARNING,
    ),
    Case(
        "truncated-key",
        partial(_change_key, lambda key: key[:-3]),
        {"F2.pre": FAIL},
        "userKey cannot be decoded",
    ),
    # This case comes last, so that it also shows that the others were undone.
    Case("healthy", nullcontext, _GREEN, creates_images=True),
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
        outcome = {True: "succeeds", False: "fails", None: "may hang"}[case.creates_images]
        with step(f"{case.name}: `rbd create` {outcome}, and the gates have the right verdicts"):
            _verify_case(case, folder)
    with step("the suite's Ceph user cannot create an image, and no key is in a report"):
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
    _install_key(ceph_storage.get_key(ceph_storage.DRIVER_USER))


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
    must_be_green = FAIL not in case.gates.values()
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
        if case.creates_images not in {None, status == 0}
    ]
    if case.creates_images and _PLACEMENT_GROUPS in result.output:
        problems.append("the run warns about the placement groups of a Ceph that works")
    return problems


def _verify_suite_user(folder: Path) -> None:
    """Raise unless the suite's user can only read, and no user's key is in a report."""
    user = ceph_storage.SUITE_USER
    worker = topology.WORKERS[0]
    # F2.d runs these two commands, but that gate needs the driver.
    options = (ceph_storage.POOL, "--id", user, "--format", "json")
    Container(worker).check_output("rbd", "ls", *options)
    Container(worker).check_output("rbd", "trash", "ls", "--all", *options)
    if _create_image(worker, user) == 0:
        raise UnexpectedResultError(f"client.{user} has created an image, but may only read")
    # Without its last characters, a key also matches the truncated copy.
    keys = {
        f"the key of client.{name}": ceph_storage.get_key(name)[:-4]
        for name in ceph_storage.CAPS_BY_USER
    }
    if leaks := planted_secrets.check_no_secrets_leaked(folder, keys):
        raise UnexpectedResultError("\n".join(leaks))


def _create_image(worker: Machine, user: str = ceph_storage.DRIVER_USER) -> int:
    """Try to create an image with a new name from this worker, and return the exit status."""
    image = f"{ceph_storage.POOL}/{uuid.uuid4()}"
    create = ["rbd", "--id", user, "create", "--size=1G", "--image-feature=layering", image]
    if user == ceph_storage.DRIVER_USER:
        # The driver also passes the Secret's key in a file.
        create += ["--keyring=/dev/null", f"--keyfile={_KEY_PATH}"]
    argv = ["timeout", "--kill-after=2", str(_CREATE_TIMEOUT_SECONDS), *create]
    return Container(worker).run(argv, timeout=2 * _CREATE_TIMEOUT_SECONDS).returncode
