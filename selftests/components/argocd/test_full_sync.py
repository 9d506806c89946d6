"""Tests of what G.9 expects a full sync to do, and of what it finds that one has done."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.kube.argocd import IgnoredDifference
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.argocd.application import parse_application
from rke2_acceptance.components.argocd.application_manifests import parse_manifests
from rke2_acceptance.components.argocd.full_sync import (
    list_manifest_risks,
    list_side_effects,
    list_status_risks,
)
from rke2_acceptance.components.argocd.ignored_differences import parse_ignored_differences
from selftests.components.argocd.test_application import application
from selftests.components.captured import find_captures

HEALS = "argocd-3.4.7-heals.out"
MANIFESTS = "argocd-3.4.7-manifests.out"
WEB = {"group": "apps", "kind": "Deployment", "namespace": "platform", "name": "web"}
REPLICAS = "jsonPointers:\n- /spec/replicas\n"
RULE_KEY = "resource.customizations.ignoreDifferences"
UNHEALTHY = {"status.health.status": "Progressing"}
RESPECTED = {"spec.syncPolicy.syncOptions": ["RespectIgnoreDifferences=true"]}


def list_risks(changes, settings):
    app = application({"status.resources": [WEB]}, changes)
    return list_status_risks(app, None if settings is None else parse_ignored_differences(settings))


@pytest.mark.parametrize(
    ("changes", "settings", "risk"),
    [
        ({"spec.syncPolicy.syncOptions": ["Replace=true"]}, {}, "would replace every object"),
        ({"spec.syncPolicy.managedNamespaceMetadata": {}}, {}, "would reset the labels"),
        (UNHEALTHY | {"status.resources": [WEB | {"syncWave": -1}]}, {}, "could hang"),
        ({"spec.ignoreDifferences": [{"group": "*", "kind": "*"}]}, {}, "in the Application"),
        ({"spec.ignoreDifferences": [{"group": "apps", "kind": "{Job,Deployment}"}]}, {}, "web"),
        ({}, {f"{RULE_KEY}.apps_Deployment": REPLICAS}, "in argocd-cm"),
        ({}, {f"{RULE_KEY}.all": "managedFieldsManagers: [keda]"}, "in argocd-cm"),
        (
            {},
            {"resource.customizations": "apps/*:\n  ignoreDifferences: 'jsonPointers: [/spec]'"},
            "in argocd-cm",
        ),
        ({}, None, "argocd-cm was not checked"),
    ],
)
def test_a_risk_in_the_status_or_the_settings_is_found(changes, settings, risk):
    (found,) = list_risks(changes, settings)
    assert risk in found


@pytest.mark.parametrize(
    ("changes", "settings"),
    [
        ({"status.resources": [WEB | {"syncWave": 1}]}, {}),
        (UNHEALTHY, {}),
        ({"status.resources": [WEB | {"group": "batch", "kind": "Job"}]}, {}),
        ({"spec.ignoreDifferences": [WEB | {"name": "shop"}, WEB | {"group": ""}]}, {}),
        (RESPECTED | {"spec.ignoreDifferences": [WEB]}, {f"{RULE_KEY}.all": REPLICAS}),
        (RESPECTED, None),
        ({"status.resources": [WEB | {"group": "", "kind": "ConfigMap"}]}, None),
        ({}, {f"{RULE_KEY}.apps_StatefulSet": REPLICAS, f"{RULE_KEY}.Deployment": REPLICAS}),
        ({}, {f"{RULE_KEY}.all": "jsonPointers: []", f"{RULE_KEY}.apps_Deployment": ""}),
        ({}, {"resource.customizations.ignoreResourceUpdates.all": "jsonPointers: [/status]"}),
        ({}, {"resource.customizations": "apps/Deployment:\n  health.lua: return {}"}),
    ],
)
def test_the_nearest_sound_application_has_no_risk(changes, settings):
    assert list_risks(changes, settings) == []


@pytest.mark.parametrize("text", ["made-up: [", "- made-up", "jsonPointers: made-up"])
def test_a_rule_that_cannot_be_read_is_an_error(text):
    with pytest.raises(ParseError) as raised:
        parse_ignored_differences({f"{RULE_KEY}.all": text})
    assert "made-up" not in str(raised.value)


def test_the_group_of_a_rule_may_have_dots():
    settings = {f"{RULE_KEY}.networking.k8s.io_Ingress": "jsonPointers: [/spec]"}
    rule = IgnoredDifference("networking.k8s.io", "Ingress", json_pointers=("/spec",))
    assert parse_ignored_differences(settings) == (rule,)


def list_annotation_risks(annotation, *changes):
    text = f"kind: Job\nmetadata:\n  generateName: migrate-\n  annotations:\n    {annotation}\n"
    return list_manifest_risks(application(*changes), parse_manifests(f"{text}---\n{text}"))


@pytest.mark.parametrize(
    ("annotation", "risk"),
    [
        ("argocd.argoproj.io/hook: PostSync", "could run the hook `Job platform/migrate-`"),
        ("helm.sh/hook: test, post-upgrade", "could run the hook"),
        ("helm.sh/hook: post-install", "could run the hook"),
        ("argocd.argoproj.io/sync-options: Prune=false, Replace=true", "(Replace=true)"),
        ("argocd.argoproj.io/sync-options: Force=true", "(Force=true)"),
        ("argocd.argoproj.io/sync-wave: '1'", "could hang"),
    ],
)
def test_a_risky_annotation_is_reported_once(annotation, risk):
    (found,) = list_annotation_risks(annotation, UNHEALTHY)
    assert risk in found


@pytest.mark.parametrize(
    "annotation",
    [
        "helm.sh/hook: test,pre-delete,post-rollback,crd-install",
        "argocd.argoproj.io/hook-delete-policy: HookSucceeded",
        "argocd.argoproj.io/sync-options: Replace=false,ServerSideApply=true",
        "argocd.argoproj.io/sync-wave: '1'",
        "note: |\n      ---\n      argocd.argoproj.io/hook: PreSync",
    ],
)
def test_other_annotations_are_harmless_in_a_healthy_application(annotation):
    assert list_annotation_risks(annotation) == []


def test_only_the_annotations_of_the_object_itself_count():
    text = (
        "kind: Deployment\nspec: {template: {metadata: {annotations: {helm.sh/hook: pre-install}}}}"
    )
    assert [manifest.annotations for manifest in parse_manifests(text)] == [{}]


def test_missing_objects_and_the_schema_of_a_large_crd_are_skipped():
    # PyYAML cannot construct the values `=` and `2027-13-45`, which Go prints without quotes.
    schema = "".join(f"  field{index}:\n    enum: [=, 2027-13-45]\n" for index in range(5000))
    text = f"---\nnull\n\n---\nspec:\n{schema}kind: CustomResourceDefinition\n---\nnull\n\n"
    (manifest,) = parse_manifests(text)
    assert manifest.resource.kind == "CustomResourceDefinition"


@pytest.mark.parametrize(
    "text",
    [
        "made-up",
        "- made-up",
        "data: made-up",
        "kind: Job\ndata: 'made-up",
        "kind: Job\ndata: &made-up {}\nmetadata: *made-up",
        "kind: Job\n[made-up]: 1",
        "kind: Job\nmade-up: " + "[" * 1000,
        "kind: Job\nmade-up: \x00",
    ],
)
def test_an_error_in_the_manifests_does_not_quote_them(text):
    with pytest.raises(ParseError) as raised:
        parse_manifests(text)
    assert "made-up" not in str(raised.value)


@pytest.mark.thorough
@given(st.text("-:[]{}&*?|' \nkind"))
def test_any_text_gives_manifests_or_a_parse_error(text):
    try:
        manifests = parse_manifests(text)
    except ParseError:
        return
    assert all(manifest.resource.kind for manifest in manifests)


def test_every_real_manifest_is_parsed_and_no_value_is_kept():
    for capture in find_captures(MANIFESTS, "^argocd app manifests"):
        manifests = parse_manifests(capture.stdout)
        assert len(manifests) == capture.stdout.count("---\n")
        assert "made-up-literal" not in repr(manifests)


def test_a_real_heal_has_side_effects_only_if_it_did_harm():
    effects = {}
    for capture in find_captures(HEALS, "after the edit"):
        app = parse_application(capture.stdout)
        if found := list_side_effects(app.operation, app.revisions):
            effects[capture.command.partition("# ")[2].partition(",")[0]] = found
    # The result does not show that `ignore-system-wide` has scaled its Deployment.
    assert effects == {
        "hook-added": ["ran the hook `Job platform/db-migrate`"],
        "helm-empty-list": ["ran the hook `Job platform/db-migrate`"],
        "unseen-commit": ["ran the hook `Job platform/db-migrate`"],
        "resource-force-replace": ["replaced `Deployment platform/web`"],
        "extraneous-pruned-partial": ["pruned `Secret platform/old-credential`"],
        "extraneous-pruned-full": ["pruned `Secret platform/old-credential`"],
    }


def test_a_created_object_and_another_revision_are_side_effects():
    (capture,) = find_captures(HEALS, "# plain-root: ")
    assert list_side_effects(parse_application(capture.stdout).operation, ["c0ffee1"]) == [
        "applied the revision `82c78782c2c110cdc7016eaf4eec953974b10d3e`, which was not checked",
        "created `ConfigMap platform/settings`",
    ]
