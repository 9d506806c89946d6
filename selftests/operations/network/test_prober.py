"""How often a probe is repeated, and what its attempts then add up to."""

from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.operations.network.busybox import PodReport
from rke2_acceptance.operations.network.prober import Prober
from rke2_acceptance.operations.network.probes import Kind, Probe


def poll(observe, is_done, **_):
    while not is_done(observe()):
        pass


@pytest.mark.parametrize(
    ("kind", "outcomes", "status"),
    [
        (Kind.TCP, ".", "passed"),
        (Kind.TCP, "xxxx", "failed"),
        (Kind.TCP, "xx...", "passed"),
        (Kind.UDP, "x...", "passed"),
        (Kind.DNS, "x.........", "passed"),
        (Kind.DNS, "x.....x....x", "lossy"),
        (Kind.SERVICE, "x.xx.........", "passed"),
        (Kind.API, "x.xxxx", "lossy"),
    ],
)
def test_a_probe_runs_exactly_until_its_status_is_clear(kind, outcomes, status):
    """In `outcomes`, a dot is an attempt that passes, and an x is one that fails."""
    probe = Probe(kind, "a", "b", "10.42.0.2")
    remaining = list(outcomes)
    sandbox = SimpleNamespace(cluster=SimpleNamespace(limits=Limits()), poll_last_result=poll)
    prober = Prober(sandbox, {}, None)
    prober.send = lambda _: PodReport({probe: remaining.pop(0).strip(".")})
    prober.run([probe])
    assert (prober.results[probe].status, remaining) == (status, [])
