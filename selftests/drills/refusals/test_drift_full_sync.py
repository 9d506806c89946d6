"""The drift drill edits nothing unless a full sync would only restore the edit (G.9).

Most of the Applications and manifests here are the output of a real Argo CD.
"""

import re
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.cluster.queries.kube.model import parse_object
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.argocd.application import parse_application
from rke2_acceptance.components.argocd.drift_edit import ConfigMap, ConfigMapEdit
from selftests.components.argocd.test_application import LAST_SYNC, SOURCE
from selftests.components.argocd.test_drift import HEALING, ROW
from selftests.components.argocd.test_full_sync import HEALS, MANIFESTS, WEB
from selftests.components.captured import find_captures
from selftests.components.world import Reply
from selftests.drills.refusals import test_drift_children
from selftests.drills.refusals.harness import NO_RESPONSE
from selftests.drills.refusals.test_drift import EDIT, REVERT, build_config_map
from selftests.drills.refusals.test_drift_children import DRIFT_CHECK, child, child_row, run_drill

hosts = test_drift_children.hosts

STATES = "argocd-3.4.7-states.out"
HOOK_IN_GIT = "that commit by its hash shows the hook"
CHART = {"repoURL": "https://charts.example.com", "chart": "web", "targetRevision": "1.*"}


def find_capture(file, comment):
    (capture,) = find_captures(file, f" # {re.escape(comment)}")
    return capture


def captured_reply(comment):
    capture = find_capture(MANIFESTS, comment)
    return Reply(capture.stdout, capture.stderr, capture.rc)


def captured_application(comment, file=HEALS):
    """Return a captured Application as the child `web`, with the drill's name for its ConfigMap."""
    text = find_capture(file, comment).stdout.replace("settings", "drift-check")
    return replace(parse_application(text), name="web")


def refuse(hosts):
    """Run the drill, which must edit nothing, and return the reason."""
    with pytest.raises(InconclusiveError) as refusal:
        run_drill(hosts)
    assert hosts.changes == []
    return str(refusal.value)


def assert_edited(hosts):
    def heal():
        hosts.config_map = build_config_map()
        before = hosts.children["web"][-1]
        started = {"startedAt": "2030-01-01T00:00:00Z"}
        hosts.children["web"] = [replace(child({LAST_SYNC: HEALING | started}), spec=before.spec)]

    hosts.effects[EDIT] = heal
    run_drill(hosts)
    assert hosts.changes == [EDIT]


@pytest.mark.parametrize(
    "state",
    ["helm-empty-list: ", "extraneous-pruned-full: ", "ssa-new-commit: ", "ignore-respected: "],
)
def test_an_application_whose_status_shows_another_object_is_not_even_refreshed(hosts, state):
    hosts.children["web"] = [captured_application(state)]
    reason = refuse(hosts)
    assert "Application web may heal with a full sync, which could also change" in reason
    assert "docs/runbook/drift-check.md" in reason
    assert hosts.argocd_commands == []


@pytest.mark.parametrize(
    "manifests", [HOOK_IN_GIT, "the same chart with a Helm hook", "two sources, and the second"]
)
def test_objects_that_only_the_manifests_show_are_refused(hosts, manifests):
    hosts.intercept("--revision=", captured_reply(manifests))
    assert "could also change" in refuse(hosts)
    assert hosts.refreshed == []


def test_managed_namespace_metadata_is_refused(hosts):
    hosts.children["web"] = [child({"spec.syncPolicy.managedNamespaceMetadata": {"labels": {}}})]
    assert "would reset the labels and annotations of the namespace `platform`" in refuse(hosts)


def test_a_child_that_is_syncing_gets_the_advice_to_wait(hosts):
    hosts.children["web"] = [child({f"{LAST_SYNC}.phase": "Running"})]
    assert "wait until it is Synced and idle" in refuse(hosts)


def test_the_real_key_that_a_controller_added_is_not_edited():
    capture = find_capture(HEALS, "ServerSideApply, and a key")
    assert ConfigMapEdit.from_config_map(parse_object(capture.stdout, ConfigMap)).entry == "region"


@pytest.mark.parametrize(
    ("sources", "revisions", "options"),
    [
        ([SOURCE], ["b610209"], "--revisions=b610209 --source-positions=1"),
        (
            [CHART, SOURCE],
            ["1.2.0", "b610209"],
            "--revisions=1.2.0 --source-positions=1 --revisions=b610209 --source-positions=2",
        ),
    ],
)
def test_each_source_gets_its_revision_and_position(hosts, sources, revisions, options):
    sync = {"status": "Synced", "revisions": revisions}
    changes = {"spec.sources": sources, "status.sync": sync, "metadata.namespace": "team"}
    hosts.children["web"] = [child(changes)]
    assert_edited(hosts)
    assert hosts.argocd_commands[-2] == f"manifests team/web {options}"


@pytest.mark.parametrize(
    "changes",
    [
        {"status.sync.revision": ""},
        {"status.sync.revision": "main"},
        {"status.sync.revision": "develop"},  # It starts like a commit id.
        {"spec.source": CHART, "status.sync.revision": ""},
        {"spec.sources": [SOURCE, CHART], "status.sync.revisions": ["b610209"]},
    ],
)
def test_nothing_is_edited_without_an_exact_revision(hosts, changes):
    hosts.children["web"] = [child(changes)]
    assert "does not report the revision" in refuse(hosts)


def test_the_refresh_is_logged_before_the_edit(hosts):
    assert_edited(hosts)
    assert hosts.events.index("log refresh the Application: sending") < hosts.events.index(EDIT)


@pytest.mark.parametrize("sync_status", ["Synced", "OutOfSync"])
def test_a_refresh_that_finds_a_new_commit_ends_the_drill_until_it_is_synced(hosts, sync_status):
    new = {"status.sync.revision": "c0ffee1"}
    hosts.set_root_resources(child_row("web"), child_row("shop"))
    hosts.children["shop"] = [child(name="shop", resources=[])]
    hosts.children["web"] = [child(), child(new, {"status.sync.status": sync_status})]
    assert "Application web has found a new commit in the refresh" in refuse(hosts)
    assert hosts.refreshed == ["web"]
    hosts.flags.clear()
    hosts.children["web"] = [child(new)]
    assert_edited(hosts)
    assert hosts.argocd_commands[-2] == "manifests web --revision=c0ffee1"


def test_a_new_commit_of_the_root_is_named_as_such(hosts):
    new = {"status.sync": {"revision": "c0ffee1", "status": "OutOfSync"}}
    hosts.applications = [child(name="root"), child(name="root"), child(new, name="root")]
    assert "Application root has found a new commit in the refresh" in refuse(hosts)


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"spec.source.helm.valuesObject": {"migrate": True}}, "has changed since"),
        ({"status.resources": []}, "would no longer restore"),
        ({"status.resources": [DRIFT_CHECK, WEB | {"requiresPruning": True}]}, "could also change"),
    ],
)
def test_nothing_is_edited_if_the_application_changes_after_its_check(hosts, changes, reason):
    hosts.children["web"] = [child(), child(changes)]
    assert reason in refuse(hosts)


@pytest.mark.parametrize("state", ["the same in a child", "edited during"])
def test_an_application_that_is_not_synced_and_idle_after_the_refresh_is_refused(hosts, state):
    hosts.children["web"] = [child(), captured_application(state, STATES)]
    assert "wait until it is Synced and idle" in refuse(hosts)
    assert hosts.refreshed == ["web"]


def test_a_comparison_that_fails_in_the_refresh_is_not_taken_for_a_new_commit(hosts):
    hosts.children["web"] = [child(), captured_application("Git refuses the token", STATES)]
    reason = refuse(hosts)
    assert "repair the cause of the ComparisonError of Application web" in reason
    assert "argocd app get web --port-forward" in reason
    assert hosts.refreshed == ["web"]


@pytest.mark.parametrize(
    "changes", [{"status.sync.status": "OutOfSync"}, {"status.health.status": "Progressing"}]
)
def test_a_root_that_starts_to_deploy_before_the_edit_is_no_failure(hosts, changes):
    (root,) = hosts.applications
    hosts.applications = [root, root, child(changes, name="root", resources=[child_row("web")])]
    assert "nothing was edited, because Application root has changed" in refuse(hosts)


@pytest.mark.parametrize(("failed_commit", "is_current"), [("c0ffee1", False), ("b610209", True)])
def test_a_failed_sync_of_several_sources_counts_only_at_the_same_revisions(
    hosts, failed_commit, is_current
):
    changes = {
        "spec.sources": [CHART, SOURCE],
        "status.sync": {"status": "Synced", "revisions": ["1.2.0", "b610209"]},
        f"{LAST_SYNC}.phase": "Failed",
        f"{LAST_SYNC}.syncResult": {"revision": "", "revisions": ["1.2.0", failed_commit]},
    }
    hosts.children["web"] = [child(changes)]
    if is_current:
        assert "until a sync of its commit succeeds" in refuse(hosts)
    else:
        assert_edited(hosts)


@pytest.mark.parametrize("command", ["--refresh", "--revision="])
@pytest.mark.parametrize(
    ("comment", "advice"),
    [
        ("logged out", "argocd login --username admin"),
        ("an Application that does not exist", "`applications, get` and `projects, get`"),
        ("a branch that does not exist", "lacks the Application's path or revision"),
    ],
)
def test_nothing_is_edited_if_a_command_fails(hosts, command, comment, advice):
    hosts.intercept(command, captured_reply(comment))
    reason = refuse(hosts)
    assert advice in reason
    assert "--refresh" not in reason


def test_a_refresh_that_does_not_finish_points_to_the_controller(hosts):
    hosts.intercept("--refresh", NO_RESPONSE)
    assert "logs argocd-application-controller-0" in refuse(hosts)
    assert hosts.events[-1] == "log refresh the Application: unknown"


def test_nothing_is_refreshed_if_the_log_cannot_be_written(hosts):
    hosts.unlogged.add("refresh the Application")
    assert "the apply log cannot be written" in refuse(hosts)
    assert hosts.refreshed == []


@pytest.mark.parametrize(
    "reply",
    [
        Reply(""),
        Reply("kind: ConfigMap\ndata: 'made-up"),
        Reply(stderr='{"level":"fatal","msg":"`helm template --set a=made-up` failed"}', rc=20),
        Reply(stderr="dial tcp: made-up", rc=1),
    ],
)
def test_manifests_that_cannot_be_read_are_refused_and_not_quoted(hosts, reply):
    hosts.intercept("--revision=", reply)
    assert "made-up" not in refuse(hosts)


def test_a_heal_that_fails_still_names_the_hook_that_ran(hosts):
    hook = ROW | {"kind": "Job", "name": "migrate", "hookType": "PreSync"}
    failed = HEALING | {"phase": "Failed", "syncResult": {"resources": [hook]}}
    hosts.effects[EDIT] = lambda: hosts.children.update(web=[child({LAST_SYNC: failed})])
    with pytest.raises(CheckFailedError, match="it ran the hook `Job platform/migrate`"):
        run_drill(hosts)
    assert hosts.changes == [EDIT, REVERT]


def heal_with(hosts, *rows, revision="b610209"):
    def heal():
        hosts.config_map = build_config_map()
        result = {"revision": revision, "resources": rows}
        hosts.children["web"] = [child({LAST_SYNC: HEALING | {"syncResult": result}})]

    hosts.effects[EDIT] = heal


@pytest.mark.parametrize(
    ("fields", "effect"),
    [
        ({"hookType": "PostSync"}, "ran the hook"),
        ({"status": "Pruned"}, "pruned"),
        ({"message": "deployment.apps/web replaced"}, "replaced"),
        ({"message": "deployment.apps/web created"}, "created"),
    ],
)
@pytest.mark.parametrize("message", ["configured", "unchanged"])
def test_a_heal_that_did_more_fails_even_if_no_drift_was_seen(hosts, fields, effect, message):
    heal_with(hosts, ROW | {"message": f"configmap/drift-check {message}"}, WEB | fields)
    with pytest.raises(CheckFailedError, match=f"it {effect} `Deployment platform/web`") as failure:
        run_drill(hosts)
    assert re.search(r"--accept='\S+: REASON' --operator=NAME", str(failure.value))
    assert hosts.changes == [EDIT]


def test_harm_outranks_an_application_that_can_no_longer_be_read(hosts):
    running = HEALING | {
        "phase": "Running",
        "syncResult": {"resources": [WEB | {"status": "Pruned"}]},
    }
    states = [child({LAST_SYNC: running}), InconclusiveError("forbidden")]
    hosts.effects[EDIT] = lambda: hosts.children.update(web=states)
    with pytest.raises(CheckFailedError, match="it pruned"):
        run_drill(hosts)
    assert hosts.changes == [EDIT, REVERT]


def test_another_revision_alone_only_warns(hosts):
    heal_with(hosts, ROW, revision="c0ffee1")
    run_drill(hosts)
    (warning,) = hosts.facts[WARNINGS]
    assert "the revision `c0ffee1`, which was not checked" in warning


def test_the_sync_before_the_edit_is_not_blamed_on_it(hosts):
    earlier = {f"{LAST_SYNC}.syncResult.resources": [WEB | {"status": "Pruned"}]}
    hosts.children["web"] = [child(earlier)]
    del hosts.effects[EDIT]
    with pytest.raises(CheckFailedError) as failure:
        run_drill(hosts)
    assert "did more than" not in str(failure.value)
    assert WARNINGS not in hosts.facts
