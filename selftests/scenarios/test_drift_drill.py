"""The drift drill on the lab, whose heal does the harm that the drill must prevent (G.9)."""

import json
import re
import shlex
from contextlib import contextmanager, nullcontext
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.argocd import full_sync
from rke2_acceptance.components.argocd.inspection import ApplicationInspector
from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.lab.model.phase import Phase as LabPhase
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.lab.server import LabSettings
from rke2_acceptance.procedures.gates import Phase
from rke2_acceptance.records.applylog.record import REFUSED_FACT
from selftests.drills.refusals.harness import Hosts, with_limits
from selftests.drills.runbook_drills import build_drift
from selftests.in_process_client import InProcessClient
from selftests.operations.health.harness import serve_lab
from selftests.passed import pass_all_before, pass_also
from selftests.scenarios.replay import SCENARIOS
from selftests.secrets.planting import Planted
from selftests.session.suite import log_lines, suite

pytestmark = pytest.mark.thorough

DRILL = ("--gate=G.9", "--authorize=Ana")


def get_path(name):
    return SCENARIOS / "gitops" / f"{name}.yaml"


@contextmanager
def serve_drill(directory, name):
    """Provide the lab's objects, and a function that runs the drill in this process."""
    settings = LabSettings(directory, (load_scenario(get_path(name)),), 6, LabPhase.G)
    with serve_lab(settings) as (lab, path, loop):
        cluster = with_limits(load_inventory(path), argocd_self_heal=60.0)
        client = InProcessClient(cluster, lab, loop)

        def run_drill():
            # Each call has a lock of its own, as a later run would find none.
            hosts = Hosts(cluster=cluster)
            locks = DrillLocks(cluster, hosts, {"run": "me"})
            context = replace(
                hosts.build_context(), client=client, clear_cache=client.clear_cache, locks=locks
            )
            build_drift(context, context.record_fact).run(pytest.fail)
            return hosts.facts

        try:
            yield lab.world.objects, run_drill
        finally:
            client.close()


def has_migrated(objects):
    return objects.peek("Job", "platform", "db-migrate") is not None


def has_pruned(objects):
    return objects.peek("ConfigMap", "platform", "old-settings") is None


def has_scaled_down(objects):
    return objects.peek("Deployment", "platform", "web")["spec"]["replicas"] == 1


def has_recreated(objects):
    # Only the live object had the annotation.
    annotations = objects.peek("Deployment", "platform", "web")["metadata"]["annotations"]
    return "argocd.argoproj.io/sync-options" not in annotations


@pytest.mark.parametrize(
    ("name", "is_harmed"),
    [
        ("hook-only-in-git", has_migrated),
        ("hook-and-leftover-come-first", has_pruned),
        ("workload-beside-the-config-map", has_scaled_down),
        ("replaced-by-a-sync", has_recreated),
    ],
)
def test_only_the_refusal_prevents_the_harm(tmp_path, monkeypatch, name, is_harmed):
    with serve_drill(tmp_path, name) as (objects, run_drill):
        with pytest.raises(InconclusiveError, match="may heal with a full sync"):
            run_drill()
        assert not is_harmed(objects)
        monkeypatch.setattr(full_sync, "find_risk", lambda *_: "")
        # The result of a sync does not show an overwritten field.
        with nullcontext() if is_harmed is has_scaled_down else pytest.raises(CheckFailedError):
            run_drill()
        assert is_harmed(objects)


def test_a_commit_that_was_not_polled_is_found_and_then_checked(tmp_path):
    with serve_drill(tmp_path, "commit-not-yet-polled") as (objects, run_drill):
        for reason in ("has found a new commit", "could also change `Job platform/db-migrate`"):
            with pytest.raises(InconclusiveError, match=reason):
                run_drill()
        assert not has_migrated(objects)


def test_without_the_refresh_a_commit_that_was_not_polled_does_harm(tmp_path, monkeypatch):
    monkeypatch.setattr(ApplicationInspector, "refresh", lambda *_: None)
    with serve_drill(tmp_path, "commit-not-yet-polled") as (objects, run_drill):
        with pytest.raises(CheckFailedError, match="it ran the hook `Job platform/db-migrate`"):
            run_drill()
        assert has_migrated(objects)


def test_the_drill_passes_twice_in_a_row_beside_a_workload_without_a_warning(tmp_path):
    with serve_drill(tmp_path, "self-heal-after-a-new-commit") as (objects, run_drill):
        for history in ("1 before, 2 after", "2 before, 3 after"):
            facts = run_drill()
            assert facts["healed by"]["history"] == history
            assert WARNINGS not in facts
        assert objects.select("Job", "platform") == []


def prepare(reports):
    pass_also(pass_all_before(reports, Phase.G), "G.4", "G.6", "G.7")


def test_a_refusal_after_the_refresh_keeps_an_earlier_pass_and_advises_the_drill(tmp_path):
    prepare(tmp_path)
    options = ("--lab", f"--reports={tmp_path}", *DRILL)
    assert suite(*options, f"--scenario={get_path('a-config-map-drifts')}").status == 0
    refused = suite(*options, f"--scenario={get_path('commit-not-yet-polled')}")
    assert "re-run    pytest --gate=G.9 --authorize=NAME" in refused.text
    assert "call the lead" not in refused.text
    lines = [line for line in log_lines(tmp_path) if line["run"] == log_lines(tmp_path)[-1]["run"]]
    sent = [line["step"] for line in lines if line.get("state") == "sending"]
    assert sent == ["take the lock", "refresh the Application", "release the lock"]
    (verdict,) = (line for line in lines if line["kind"] == "gate")
    assert verdict["facts"][REFUSED_FACT] is True


def test_a_heal_that_pruned_fails_until_the_printed_command_accepts_it(tmp_path):
    row = {"kind": "ConfigMap", "namespace": "platform", "name": "drift-check", "status": "Synced"}
    leftover = row | {"kind": "Secret", "name": "old", "requiresPruning": True}
    owner = {"kind": "Application", "namespace": "argocd", "name": "drift-check"}
    owner["merge"] = {"status": {"resources": [row, leftover]}}
    trigger = {
        "when": "PATCH /api/v1/namespaces/platform/configmaps/drift-check",
        "objects": [owner],
    }
    scenario = {"name": "a Secret leaves Git during the drill", "faults": ["gitops-drift-check"]}
    path = tmp_path / "scenario.yaml"
    path.write_text(json.dumps(scenario | {"phase": "g", "triggers": [trigger]}))
    prepare(tmp_path)
    options = ("--lab", f"--reports={tmp_path}")
    failed = suite(*options, *DRILL, f"--scenario={path}")
    assert failed.status == 1
    assert "it pruned `Secret platform/old`" in failed.text
    (command,) = re.findall(r"pytest (--accept=.*)", failed.screen)
    command = command.replace("REASON", "the push was ours").replace("=NAME", "=Ana")
    assert suite(*shlex.split(command)).status == 0


@pytest.mark.parametrize("can_render", [True, False])
def test_no_value_of_a_manifest_is_printed_or_stored(tmp_path, can_render):
    planted = Planted(tmp_path)
    data = {"greeting": planted.plant("a ConfigMap's value", "{}")}
    value = planted.plant("Helm's values", "{}")
    helm = {"valuesObject": {"motto": value}, "parameters": [{"name": "motto", "value": value}]}
    error = f"rpc error: code = Unknown desc = `helm template . --set motto={value}` failed"
    failure = {
        "host": "wetopi-ops01",
        "command": "argocd app manifests drift-check --revision",
        "stderr": json.dumps({"level": "fatal", "msg": error}),
        "rc": 20,
    }
    scenario = {
        "name": "secrets in manifests",
        "phase": "g",
        "faults": ["gitops-drift-check"],
        "replies": [] if can_render else [failure],
        "objects": [
            {
                "kind": "ConfigMap",
                "namespace": "platform",
                "name": "drift-check",
                "merge": {"metadata": {"annotations": data}},
            },
            {
                "kind": "Application",
                "namespace": "argocd",
                "name": "drift-check",
                "merge": {"spec": {"source": {"helm": helm}}},
            },
        ],
    }
    path = tmp_path / "scenario.yaml"
    path.write_text(json.dumps(scenario))
    prepare(planted.reports)
    ended = planted.run(*DRILL, "-vv", f"--scenario={path}")
    assert ended.status == (0 if can_render else 1), ended.screen
    assert can_render or "the manifests in Git cannot be rendered" in ended.text
    assert "app manifests drift-check --revision" in json.dumps(log_lines(planted.reports))
    assert planted.found(ended) == []
