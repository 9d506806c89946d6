"""Tests that interrupting a gate at any step leaves none of its objects, and all others."""

from itertools import count

import pytest

from rke2_acceptance.cluster.queries.ownership import MANAGED_BY_LABEL, RUN_LABEL_KEY
from rke2_acceptance.lab.api import objects
from rke2_acceptance.lab.model.phase import Phase
from selftests.drills.killed import lab_and_runners
from selftests.drills.runners import Kill, Runners

pytestmark = pytest.mark.thorough

GATE = "D2.netpol"
SELECTED = f"--gate={GATE}"
UNRELATED_NAMESPACES = {
    "customers": {},
    "cilium-test-7": {},
    "other": {MANAGED_BY_LABEL.key: MANAGED_BY_LABEL.value},
}


def start_lab(folder, **limits):
    """Return a context manager for a lab in phase D2 and its runners."""
    return lab_and_runners(folder, phase=Phase.D2, nodes=6, **limits)


def populate(lab):
    """Create namespaces that do not belong to any run of the suite."""

    def put():
        for name, labels in UNRELATED_NAMESPACES.items():
            item = objects.build_namespace(lab.world.seed, name, lab.world.now())
            item["metadata"]["labels"] |= labels
            lab.world.objects.put(item)

    lab.inside(put)


def list_runs_with_namespaces(lab):
    """Return the IDs of the runs whose namespaces exist in the lab."""

    def read():
        labels = [item["metadata"]["labels"] for item in lab.world.objects.iterate("Namespace")]
        return [item[RUN_LABEL_KEY] for item in labels if RUN_LABEL_KEY in item]

    return lab.inside(read)


def list_unrelated_namespaces(lab):
    """Return which of the unrelated namespaces still exist in the lab."""

    def read():
        existing = {item["metadata"]["name"] for item in lab.world.objects.iterate("Namespace")}
        return existing & UNRELATED_NAMESPACES.keys()

    return lab.inside(read)


def number_steps(runners):
    """Run the gate, and return the number of each step by its title without the run ID."""
    result = runners.run(SELECTED)
    assert result.status == 0, result.text
    run = f"-{runners.last_run.lower()}"
    titles = [title.replace(run, "") for title in runners.titles(GATE)]
    return {title: number for number, title in enumerate(titles, start=1)}


@pytest.mark.extended
def test_after_sigkill_the_next_run_removes_what_is_left_and_only_that(tmp_path):
    with start_lab(tmp_path) as (lab, runners):
        populate(lab)
        remaining = []
        reported = 0
        for at in count(1):
            result = runners.run(SELECTED, kill=Kill(GATE, at))
            for run in remaining:
                assert f"(run {run})" in result.text, result.text
                reported += 1
            if runners.struck is None:
                break
            assert result.status == -9, result.text
            # The previous run's objects are gone. Only those of the killed run may remain.
            remaining = list_runs_with_namespaces(lab)
            assert set(remaining) <= {runners.last_run}, runners.struck
            assert list_unrelated_namespaces(lab) == UNRELATED_NAMESPACES.keys()
            runners.verify()
        assert result.status == 0, result.text
        assert at > 12
        assert reported > 8
        assert list_runs_with_namespaces(lab) == []
        assert list_unrelated_namespaces(lab) == UNRELATED_NAMESPACES.keys()
        assert "it has been removed" not in runners.run(SELECTED).text


@pytest.mark.extended
def test_after_a_signal_all_is_removed_at_once(tmp_path):
    with start_lab(tmp_path) as (lab, runners):
        for number, (kind, at) in enumerate(number_steps(runners).items()):
            signal_name = ("SIGTERM", "SIGINT", "SIGHUP")[number % 3]
            result = runners.run(SELECTED, kill=Kill(GATE, at, signal_name))
            assert result.status == 2, (kind, result.text)
            assert f"interrupted by {signal_name}" in result.text
            assert "Traceback" not in result.text
            assert list_runs_with_namespaces(lab) == [], kind
            if kind.startswith("remove"):
                assert "undo in progress, stopping after it" in result.text
            runners.verify()


@pytest.mark.extended
def test_a_short_disconnect_does_not_prevent_the_removal(tmp_path):
    with start_lab(tmp_path, trial_removal=5.0) as (lab, runners):
        for kind, at in number_steps(runners).items():
            if kind.endswith("sending"):
                result = runners.run(SELECTED, kill=Kill(GATE, at, "cut 0.3"))
                assert result.status in {0, 1}, (kind, result.text)
                assert list_runs_with_namespaces(lab) == [], kind
                runners.verify()


def test_leftovers_of_a_long_disconnect_are_reported_and_removed_by_the_next_run(tmp_path):
    with start_lab(tmp_path, trial_removal=0.5) as (lab, runners):
        at = number_steps(runners)["make Pod web: done"]
        result = runners.run(SELECTED, kill=Kill(GATE, at, "cut"))
        assert result.status == 1, result.text
        dead = runners.last_run
        assert f"kubectl delete namespace rke2-acceptance-netpol-{dead.lower()}" in result.text
        assert list_runs_with_namespaces(lab) == [dead]
        lab.inside(lab.relay.reconnect)
        following = runners.run(SELECTED)
        assert following.status == 0, following.text
        assert f"a dead run left rke2-acceptance-netpol-{dead.lower()} (run {dead})" in (
            following.text
        )
        assert list_runs_with_namespaces(lab) == []


@pytest.mark.extended
def test_a_run_that_is_alive_keeps_its_objects(tmp_path):
    (tmp_path / "other").mkdir()
    # The first run's pods must outlive two other runs, however busy the machine is.
    with start_lab(tmp_path, trial_lives=900) as (lab, runners):
        others = Runners(lab, tmp_path / "other")
        at = number_steps(runners)["make Pod web: done"]
        runners.begin(SELECTED, kill=Kill(GATE, at, "hold"))
        assert lab.holding.wait(120)
        (alive,) = list_runs_with_namespaces(lab)
        other_log = others.run("--gate=D2.dns")
        others.reports = runners.reports
        same_log = others.run("--gate=D2.dns")
        lab.go.set()
        first = runners.end()
        for result in (other_log, same_log, first):
            assert result.status == 0, result.text
        assert f"was not removed: its run {alive} is still running" in same_log.text
        assert "was not removed: its run is not in this log" in " ".join(other_log.text.split())
        assert list_runs_with_namespaces(lab) == []
