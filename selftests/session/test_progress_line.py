"""The progress line of a gate's wait names the gate and what it waits for."""

import inspect
from operator import not_
from types import SimpleNamespace

import pytest

from fixtures import cluster as cluster_fixtures
from rke2_acceptance.cluster.queries.findings import Finding, Hint
from rke2_acceptance.session.output.live import LiveLine


def build_run(live, gate):
    return SimpleNamespace(
        client=SimpleNamespace(quiet=False),
        current=gate,
        examiner=SimpleNamespace(explain_wait=lambda: None),
        live=live,
        timeouts=SimpleNamespace(remaining=lambda _, within: within),
    )


@pytest.mark.parametrize(("gate", "prefix"), [(SimpleNamespace(key="D.5"), "D.5: "), (None, "")])
def test_a_wait_names_its_gate_and_hides_the_hosts_of_its_queries(gate, prefix):
    live, lines, was_quiet = LiveLine(), [], []
    live.show_progress = lines.append
    run = build_run(live, gate)

    def observe():
        was_quiet.append(run.client.quiet)
        return len(was_quiet) > 1

    wait = inspect.unwrap(cluster_fixtures.wait)(run)
    wait(observe, bool, within=600, every=0.001, description="the agents are Ready")
    assert lines[-1].startswith(f"{prefix}waiting (")
    assert lines[-1].endswith(" s of 600 s) until the agents are Ready")
    assert (was_quiet[-1], run.client.quiet) == (True, False)


def test_a_wait_shows_the_first_finding_without_its_advice():
    live, lines = LiveLine(), []
    live.show_progress = lines.append
    finding = Finding("the relay is down", details=["CrashLoopBackOff"], hint=Hint("start it"))
    samples = iter([(finding, Finding("another")), ()])
    wait = inspect.unwrap(cluster_fixtures.wait)(build_run(live, None))
    wait(lambda: next(samples), not_, within=600, every=0.001, description="it is healthy")
    assert lines[-1].endswith("until it is healthy; the relay is down (CrashLoopBackOff)")


@pytest.mark.parametrize(("count", "end"), [(12, "namespace"), (40, "namespace …")])
def test_without_a_terminal_no_word_is_cut(count, end):
    live, lines = LiveLine(), []
    live.is_tty, live.print_notice, live._progress_interval = False, lines.append, 0
    live.show_progress(" ".join(["the", *["namespace"] * count]))
    (line,) = lines
    assert line.endswith(end)
    assert set(line.split()) <= {"the", "namespace", "…"}
