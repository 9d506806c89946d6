"""Tests of what G.9 expects a full sync to do, and of what it finds that one has done."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.kube.argocd import ManagedResource
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.argocd.application import parse_application
from rke2_acceptance.components.argocd.application_manifests import parse_manifests
from rke2_acceptance.components.argocd.full_sync import find_risk, list_side_effects
from selftests.components.argocd.test_application import application
from selftests.components.captured import find_captures

HEALS = "argocd-3.4.7-heals.out"
MANIFESTS = "argocd-3.4.7-manifests.out"
WEB = {"group": "apps", "kind": "Deployment", "namespace": "platform", "name": "web"}
ROW = {"kind": "ConfigMap", "namespace": "platform", "name": "drift-check"}
TARGET = ManagedResource(**ROW)
SETTINGS = ManagedResource(kind="ConfigMap", namespace="platform", name="settings")
MANIFEST = "kind: ConfigMap\nmetadata: {name: drift-check}\n"


@pytest.mark.parametrize(
    ("others", "risk"),
    [
        ([WEB], "could also change `Deployment platform/web`"),
        ([{"kind": "Namespace", "name": "platform"}], "could also change `Namespace platform`"),
        ([ROW | {"name": "old", "requiresPruning": True}, WEB], "platform/old` and 1 more"),
        ([ROW | {"namespace": "shop"}], "`ConfigMap shop/drift-check`"),
        ([ROW | {"group": "example.org"}], "could also change"),
    ],
)
def test_any_other_object_in_the_status_is_a_risk(others, risk):
    assert risk in find_risk(application({"status.resources": [*others, ROW]}), TARGET)


@pytest.mark.parametrize(
    ("text", "risk"),
    [
        (f"{MANIFEST}---\nkind: Job\nmetadata: {{generateName: migrate-}}", "`Job migrate-`"),
        (f"{MANIFEST}---\n{MANIFEST}", "`ConfigMap drift-check`"),
        (MANIFEST.replace("drift-check", "other"), "`ConfigMap other`"),
    ],
)
def test_any_other_object_in_git_is_a_risk(text, risk):
    assert risk in find_risk(
        application({"status.resources": [ROW]}), TARGET, parse_manifests(text)
    )


@pytest.mark.parametrize("option", ["CreateNamespace=true", "ServerSideApply=true", "Replace=true"])
def test_the_config_map_alone_is_no_risk_with_any_sync_option(option):
    app = application({"status.resources": [ROW], "spec.syncPolicy.syncOptions": [option]})
    assert find_risk(app, TARGET, parse_manifests(MANIFEST)) == ""


def test_even_empty_metadata_of_the_namespace_is_a_risk():
    app = application({"status.resources": [ROW], "spec.syncPolicy.managedNamespaceMetadata": {}})
    assert "would reset the labels" in find_risk(app, TARGET)


def test_missing_objects_and_the_schema_of_a_large_crd_are_skipped():
    # PyYAML cannot construct the values `=` and `2027-13-45`, which Go prints without quotes.
    schema = "".join(f"  field{index}:\n    enum: [=, 2027-13-45]\n" for index in range(5000))
    text = f"---\nnull\n\n---\nspec:\n{schema}kind: CustomResourceDefinition\n---\nnull\n\n"
    (manifest,) = parse_manifests(text)
    assert manifest.kind == "CustomResourceDefinition"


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
    assert all(manifest.kind for manifest in manifests)


def test_every_real_manifest_is_parsed_and_no_value_is_kept():
    for capture in find_captures(MANIFESTS, "^argocd app manifests"):
        manifests = parse_manifests(capture.stdout)
        assert len(manifests) == capture.stdout.count("---\n")
        assert "made-up-literal" not in repr(manifests)


def test_a_real_heal_has_side_effects_only_if_it_did_harm():
    effects = {}
    for capture in find_captures(HEALS, "after the edit"):
        app = parse_application(capture.stdout)
        if found := list_side_effects(app.operation, SETTINGS):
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
    assert list_side_effects(sync, TARGET) == ["created `ConfigMap platform/settings`"]
