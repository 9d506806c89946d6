"""Tests that the next run of any gate removes the Secret of a killed run of gate 0.8."""

from itertools import count

import pytest

from rke2_acceptance.cluster.queries.ownership import RUN_LABEL_KEY
from selftests.drills.killed import lab_and_runners
from selftests.drills.runners import Kill, Runners

pytestmark = pytest.mark.thorough

GATE, SELECTED, OTHER_GATE = "0.8", "--gate=0.8", "--gate=B.4"


def secrets(lab):
    """Return the run that created each Secret in `default`, by the Secret's name."""

    def list_secrets():
        items = lab.world.objects.select("Secret", "default")
        return {
            secret["metadata"]["name"]: secret["metadata"]
            .get("labels", {})
            .get(RUN_LABEL_KEY, "no run")
            for secret in items
        }

    return lab.inside(list_secrets)


def create_customer_secret(lab):
    """Create a Secret that belongs to a customer."""
    metadata = {"name": "rke2-acceptance-at-rest-of-a-customer", "namespace": "default", "uid": "u"}
    item = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {}}
    lab.inside(lambda: lab.world.objects.put(item))


@pytest.mark.extended
def test_after_sigkill_the_next_run_removes_it_and_only_it(tmp_path):
    with lab_and_runners(tmp_path) as (lab, runners):
        create_customer_secret(lab)
        all_leftovers = set()
        for at in count(1):
            result = runners.run(SELECTED, kill=Kill(GATE, at))
            struck = runners.struck
            if struck is None:
                break
            assert result.status == -9, result.text
            killed_run = runners.last_run
            leftovers = {name for name, run in secrets(lab).items() if run == killed_run}
            all_leftovers |= leftovers
            next_result = runners.run(OTHER_GATE)
            assert next_result.status == 0, next_result.text
            assert set(secrets(lab).values()) == {"no run"}, struck
            gone = struck.startswith("remove") and struck.endswith("done")
            is_reported = f"(run {killed_run}); it no longer exists" in " ".join(
                next_result.text.split()
            )
            assert is_reported is not gone, struck
            assert "(run " not in runners.run(OTHER_GATE).text
            runners.verify()
        assert result.status == 0, result.text
        assert at >= 4
        assert all_leftovers


def test_after_a_signal_it_is_removed_at_once(tmp_path):
    with lab_and_runners(tmp_path) as (lab, runners):
        for at, signal_name in enumerate(("SIGTERM", "SIGINT", "SIGHUP"), start=1):
            result = runners.run(SELECTED, kill=Kill(GATE, at, signal_name))
            assert result.status == 2, result.text
            assert "Traceback" not in result.text
            assert secrets(lab) == {}, runners.struck


def test_a_run_that_is_alive_keeps_its_secret(tmp_path):
    with lab_and_runners(tmp_path) as (lab, runners):
        runners.begin(SELECTED, kill=Kill(GATE, 2, "hold"))
        assert lab.holding.wait(120)
        (alive,) = secrets(lab).values()
        (tmp_path / "other").mkdir()
        others = Runners(lab, tmp_path / "other")
        others.reports = runners.reports
        other_result = others.run(OTHER_GATE)
        assert other_result.status == 0, other_result.text
        assert f"(run {alive}) belongs to a run that may be alive" in " ".join(
            other_result.text.split()
        )
        assert list(secrets(lab).values()) == [alive]
        lab.go.set()
        result = runners.end()
        assert result.status == 0, result.text
        assert secrets(lab) == {}
