"""The progress line of a gate's wait names the gate and what it waits for."""

import inspect
from types import SimpleNamespace

import pytest

from fixtures import cluster as cluster_fixtures
from rke2_acceptance.session.output.live import LiveLine


@pytest.mark.parametrize(("gate", "prefix"), [(SimpleNamespace(key="D.5"), "D.5: "), (None, "")])
def test_a_wait_names_its_gate_and_hides_the_hosts_of_its_queries(gate, prefix):
    live, lines, was_quiet = LiveLine(), [], []
    live.show_progress = lines.append
    run = SimpleNamespace(
        client=SimpleNamespace(quiet=False),
        current=gate,
        examiner=SimpleNamespace(explain_wait=lambda: None),
        live=live,
        timeouts=SimpleNamespace(remaining=lambda _, within: within),
    )

    def observe():
        was_quiet.append(run.client.quiet)
        return len(was_quiet) > 1

    wait = inspect.unwrap(cluster_fixtures.wait)(run)
    wait(observe, bool, within=600, every=0.001, description="the agents are Ready")
    assert lines[-1].startswith(f"{prefix}waiting (")
    assert lines[-1].endswith(" s of 600 s) until the agents are Ready")
    assert (was_quiet[-1], run.client.quiet) == (True, False)
