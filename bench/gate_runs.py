"""Runs the tests of read-only gates without pytest, so that all of their requests are measured."""

import inspect
from annotationlib import Format
from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from importlib import import_module
from pkgutil import iter_modules
from types import SimpleNamespace
from typing import Any, Final

from rke2_acceptance.cluster.queries.polling import poll_until
from rke2_acceptance.cluster.transport.gate_reader import GateReader
from rke2_acceptance.cluster.transport.host import ClusterHost
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.procedures.gates import Phase, list_phase_gates
from rke2_acceptance.procedures.runbook.tables import phase_d2
from rke2_acceptance.session.batch import list_gate_requests
from rke2_acceptance.session.marks import GATE_TESTS
from rke2_acceptance.session.observers import OBSERVERS, get_observer_class
from rke2_acceptance.session.order.prerequisites import get_gate_nodes
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.requests import Request, Result
lazy from rke2_acceptance.cluster.transport.api_client import BastionApiClient
lazy from rke2_acceptance.procedures.gates import Gate

GATES: Final = {
    "phase_c": [gate for gate in list_phase_gates(Phase.C) if not gate.needs_authorization],
    "d2": phase_d2.BUILT_IN_GATES,
}
"""The measured gates, by their directory in `tests/`."""


def run_gates(client: RemoteClient, phase: str) -> None:
    """Send the phase's batch, and run the test of each gate. A gate that does not pass raises."""
    _import_tests(phase)
    client.clear_cache()
    cluster = client.cluster
    tasks = [
        (gate, node) for gate in GATES[phase] for node in get_gate_nodes(gate, cluster) or [None]
    ]
    client.send([request for task in tasks for request in list_gate_requests(*task, cluster)])
    wait = partial(_sample_once, set())
    for gate, node in tasks:
        _run_test(gate, client, node, wait)
        client.pop_evidence()


def record_requests(cluster: Cluster, phase: str) -> list[Request]:
    """Run the phase's gates, and return every request that they sent, with its repetitions."""
    client = RecordingClient(cluster)
    try:
        run_gates(client, phase)
    finally:
        client.close()
    return client.sent


class RecordingClient(RemoteClient):
    """A client that lists the requests that it really sends."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster, BastionTransport(cluster))
        self.sent: list[Request] = []

    def send(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Return the results, and note the requests whose results were not cached."""
        self.sent += [
            request for request in dict.fromkeys(requests) if not self.get_cached(request)
        ]
        return super().send(requests)


@cache
def _import_tests(phase: str) -> None:
    """Import the phase's tests, which registers them in `GATE_TESTS`."""
    for module in iter_modules(import_module(f"tests.{phase}").__path__):
        import_module(f"tests.{phase}.{module.name}")


def _run_test(gate: Gate, client: RemoteClient, node: Node | None, wait: object) -> None:
    """Call the gate's test with the fixtures that it takes."""
    test = GATE_TESTS[gate.id]
    names = inspect.signature(test, annotation_format=Format.STRING).parameters
    reader = GateReader(client)
    fixtures = {"cluster": client.cluster, "node": node, "wait": wait, "record": lambda *_: None}
    # These gates read the run's log only after a container has crashed, and the lab is healthy.
    fixtures["run"] = SimpleNamespace(
        cluster=client.cluster,
        ledger=SimpleNamespace(read=None),
        current=SimpleNamespace(facts={}, gate=gate),
        record_fact=fixtures["record"],
    )
    for name in names.keys() & OBSERVERS:
        fixtures[name] = get_observer_class(name)(client.cluster, client)
    if node:
        fixtures["host"] = ClusterHost(client, node.name, get_reader=lambda: reader)
    if "kube" in names:
        fixtures["kube"] = BastionApiClient(
            client, may_change=lambda: False, register_secret=str, get_reader=lambda: reader
        )
    test(**{name: fixtures[name] for name in names})


def _sample_once(
    expired: set[str],
    observe: Callable[[], Any],
    until: Callable[[Any], bool],
    *,
    shared: str = "",
    **options: Any,
) -> Any:
    """Stand in for `wait`, with a timeout of zero.

    The gates of C watch the VIP together for a fixed time, in which a faster tool would only send
    more requests. That watch therefore counts as one sample.
    """
    if shared in expired:
        raise CheckFailedError(f"the shared timeout `{shared}` has expired")
    try:
        return poll_until(observe, until, **options | {"within": 0.0})
    except CheckFailedError:
        if shared:
            expired.add(shared)
        raise
