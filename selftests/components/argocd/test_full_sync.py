"""Tests of what G.9 expects a full sync to do, and of what it finds that one has done."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.kube.argocd import IgnoredDifference
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.argocd.application import parse_application
from rke2_acceptance.components.argocd.application_manifests import parse_manifests
from rke2_acceptance.components.argocd.full_sync import list_risks, list_side_effects
from rke2_acceptance.components.argocd.ignored_differences import parse_ignored_differences
from selftests.components.argocd.test_application import application
from selftests.components.captured import find_captures

HEALS = "argocd-3.4.7-heals.out"
MANIFESTS = "argocd-3.4.7-manifests.out"
WEB = {"group": "apps", "kind": "Deployment", "namespace": "platform", "name": "web"}
REPLICAS = "jsonPointers:\n- /spec/replicas\n"
RULE_KEY = "resource.customizations.ignoreDifferences"
UNHEALTHY = {"status.health.status": "Progressing"}
OPTIONS = "spec.syncPolicy.syncOptions"
SETTINGS = {"kind": "ConfigMap", "namespace": "platform", "name": "settings"}
NAMESPACE = {"kind": "Namespace", "name": "platform"}
MINIMAL = {"status.resources": [NAMESPACE, SETTINGS]}
SERVER_SIDE = {OPTIONS: ["ServerSideApply=true"]}
HARMLESS_OPTIONS = [
    *("CreateNamespace=true", "PruneLast=true", "Prune=confirm", "Delete=false", "Validate=false"),
    *("PrunePropagationPolicy=foreground", "ApplyOutOfSyncOnly=true", "ServerSideApply=false"),
    *("SkipDryRunOnMissingResource=true", "FailOnSharedResource=true", "Replace=false"),
]


def list_status_risks(changes, settings):
    app = application({"status.resources": [WEB]}, changes)
    return list_risks(app, None if settings is None else parse_ignored_differences(settings))


@pytest.mark.parametrize(
    ("changes", "settings", "risk"),
    [
        ({OPTIONS: ["Replace=true"]}, {}, "could replace any of its objects (Replace=true)"),
        (SERVER_SIDE, {}, "(ServerSideApply=true)"),
        ({OPTIONS: ["RespectIgnoreDifferences=true"]}, {}, "(RespectIgnoreDifferences=true)"),
        ({OPTIONS: ["Validate=false", "Unheard=false"]}, {}, "(Unheard=false)"),
        ({OPTIONS: ["Prune=false\nReplace=true"]}, {}, "(Prune=false\\nReplace=true)"),
        (MINIMAL | {OPTIONS: ["Replace=true"]}, {}, "(Replace=true)"),
        (MINIMAL, {f"{RULE_KEY}.Namespace": REPLICAS}, "`Namespace platform`"),
        (SERVER_SIDE | {"status.resources": [SETTINGS, SETTINGS | {"name": "b"}]}, {}, "Server"),
        (SERVER_SIDE | {"status.resources": [SETTINGS, NAMESPACE | {"group": "x"}]}, {}, "Server"),
        ({"spec.syncPolicy.managedNamespaceMetadata": {}}, {}, "would reset the labels"),
        ({"status.resources": [WEB | {"syncWave": -1}]}, {}, "could hang"),
        ({"spec.ignoreDifferences": [{"group": "*", "kind": "*"}]}, {}, "in the Application"),
        ({"spec.ignoreDifferences": [{"group": "apps", "kind": "{Job,Deployment}"}]}, {}, "web"),
        ({}, {f"{RULE_KEY}.apps_Deployment": REPLICAS}, "in argocd-cm"),
        ({}, {f"{RULE_KEY}.all": "managedFieldsManagers: [keda]"}, "in argocd-cm"),
        (
            {},
            {"resource.customizations": "apps/*:\n  ignoreDifferences: 'jsonPointers: [/spec]'"},
            "in argocd-cm",
        ),
        (MINIMAL | {"spec.ignoreDifferences": [SETTINGS | {"jsonPointers": ["/data"]}]}, {}, "in"),
        (MINIMAL, {f"{RULE_KEY}.ConfigMap": "jqPathExpressions: [.metadata.labels]"}, "settings"),
        ({}, None, "argocd-cm was not checked"),
    ],
)
def test_a_risk_in_the_status_or_the_settings_is_found(changes, settings, risk):
    (found,) = list_status_risks(changes, settings)
    assert risk in found


@pytest.mark.parametrize(
    ("changes", "settings"),
    [
        ({"status.resources": [NAMESPACE | {"syncWave": -1}, SETTINGS | {"syncWave": 1}]}, {}),
        (MINIMAL | SERVER_SIDE, {}),
        ({OPTIONS: HARMLESS_OPTIONS}, {}),
        (UNHEALTHY, {}),
        ({"status.resources": [WEB | {"group": "batch", "kind": "Job"}]}, {}),
        ({"spec.ignoreDifferences": [WEB | {"name": "shop"}, WEB | {"group": ""}]}, {}),
        ({"status.resources": [WEB | {"group": "", "kind": "ConfigMap"}]}, None),
        ({}, {f"{RULE_KEY}.apps_StatefulSet": REPLICAS, f"{RULE_KEY}.Deployment": REPLICAS}),
        ({}, {f"{RULE_KEY}.all": "jsonPointers: []", f"{RULE_KEY}.apps_Deployment": ""}),
        ({}, {"resource.customizations.ignoreResourceUpdates.all": "jsonPointers: [/status]"}),
        ({}, {"resource.customizations": "apps/Deployment:\n  health.lua: return {}"}),
    ],
)
def test_the_nearest_sound_application_has_no_risk(changes, settings):
    assert list_status_risks(changes, settings) == []


@pytest.mark.parametrize("text", ["made-up: [", "- made-up"])
def test_a_rule_that_cannot_be_read_is_an_error(text):
    with pytest.raises(ParseError) as raised:
        parse_ignored_differences({f"{RULE_KEY}.all": text})
    assert "made-up" not in str(raised.value)


def test_the_group_of_a_rule_may_have_dots():
    settings = {f"{RULE_KEY}.networking.k8s.io_Ingress": "jsonPointers: [/spec]"}
    rule = IgnoredDifference("networking.k8s.io", "Ingress")
    assert parse_ignored_differences(settings) == (rule,)


def list_annotation_risks(annotation, *changes):
    text = f"kind: Job\nmetadata:\n  generateName: migrate-\n  annotations:\n    {annotation}\n"
    return list_risks(application(*changes), (), parse_manifests(f"{text}---\n{text}"))


@pytest.mark.parametrize(
    ("annotation", "risk"),
    [
        ("argocd.argoproj.io/hook: PostSync", "could run the hook `Job platform/migrate-`"),
        ("helm.sh/hook: test, post-upgrade", "could run the hook"),
        ("helm.sh/hook: post-install", "could run the hook"),
        ("argocd.argoproj.io/sync-options: Prune=false, Replace=true", "(Replace=true)"),
        ("argocd.argoproj.io/sync-options: Force=true", "(Force=true)"),
        ("argocd.argoproj.io/sync-options: ServerSideApply=true", "(ServerSideApply=true)"),
        ("argocd.argoproj.io/sync-options: Unheard=true", "(Unheard=true)"),
        ("argocd.argoproj.io/sync-wave: '1'", "could hang"),
    ],
)
def test_a_risky_annotation_is_reported_once(annotation, risk):
    (found,) = list_annotation_risks(annotation)
    assert risk in found


@pytest.mark.parametrize(
    "annotation",
    [
        "helm.sh/hook: test,pre-delete,post-rollback,crd-install",
        "argocd.argoproj.io/hook-delete-policy: HookSucceeded",
        "argocd.argoproj.io/sync-options: Replace=false, Prune=false",
        "argocd.argoproj.io/sync-wave: '0'",
        "note: |\n      ---\n      argocd.argoproj.io/hook: PreSync",
    ],
)
def test_other_annotations_are_harmless(annotation):
    assert list_annotation_risks(annotation) == []


@pytest.mark.parametrize("annotation", ["sync-wave: '1'", "sync-options: ServerSideApply=true"])
def test_a_lone_config_map_may_have_a_wave_and_be_applied_on_the_server(annotation):
    assert list_annotation_risks(f"argocd.argoproj.io/{annotation}", MINIMAL) == []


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
        if found := list_side_effects(app.operation):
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


def test_a_created_object_is_a_side_effect():
    (capture,) = find_captures(HEALS, "# plain-root: ")
    sync = parse_application(capture.stdout).operation
    assert list_side_effects(sync) == ["created `ConfigMap platform/settings`"]
