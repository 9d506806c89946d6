"""Tests of G.10, which checks the digest and the split of Argo CD's pinned manifest."""

import subprocess
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.manifest import (
    SPLIT_LINES_PATTERN,
    Manifest,
    ManifestSplit,
    check_argocd_manifest,
    parse_manifest_split,
)
from rke2_acceptance.lab.components.argocd.manifest import build_argocd_manifest
from selftests.components.argocd.test_application import CLUSTER

AWK = r"""
  function flush() {
    if (buf == "") { return }
    if (want) { print buf > "apart.yaml" }
    else {
      if (n++) print "---" > "rest.yaml"
      print buf > "rest.yaml"
    }
    buf = ""; want = 0; kind = 0
  }
  /^---$/ { flush(); next }
  /^kind: CustomResourceDefinition$/ { kind = 1 }
  /^  name: applicationsets\.argoproj\.io$/ { if (kind) want = 1 }
  { buf = buf $0 "\n" }
  END { flush() }
"""
"""The runbook's awk program, with other output paths."""
API, CRD = "apiVersion: v1", "kind: CustomResourceDefinition"
NAME = "  name: applicationsets.argoproj.io"
ALIKE = ["apiVersion:", f" {API}", f"{CRD}s", NAME.replace(".", "X", 1), f"  {NAME}", "--- ", "x"]


def run(lines, *argv, cwd=None):
    text = "".join(f"{line}\n" for line in lines)
    return subprocess.run(argv, input=text, text=True, cwd=cwd, capture_output=True, check=False)


def split(lines):
    return parse_manifest_split(run(lines, "grep", "-E", SPLIT_LINES_PATTERN).stdout)


@pytest.mark.thorough
@settings(max_examples=25, deadline=None)
@given(st.lists(st.sampled_from(["---", API, CRD, NAME, *ALIKE]), max_size=14))
def test_the_split_agrees_with_the_runbooks_awk(lines):
    with tempfile.TemporaryDirectory() as directory:
        run(lines, "awk", AWK, cwd=directory).check_returncode()
        paths = (Path(directory, name) for name in ("apart.yaml", "rest.yaml"))
        texts = [path.read_text() if path.exists() else "" for path in paths]
    assert split(lines) == ManifestSplit(*(f"\n{text}".count("\napiVersion:") for text in texts))


def test_documents_are_counted_as_the_runbook_counts_them():
    assert split(build_argocd_manifest().splitlines()) == ManifestSplit(1, 58)
    assert split([]) == ManifestSplit(0, 0)
    assert split(["---", API, CRD, NAME, "---", "---", API]) == ManifestSplit(1, 1)
    # A document is not split off if the name is in another kind or precedes the kind.
    assert split([API, CRD]) == split([API, NAME]) == split([API, NAME, CRD]) == ManifestSplit(0, 1)


GOOD = Manifest("e223122b" + "0" * 56, ManifestSplit(1, 58))


def test_another_manifest_or_none_fails():
    others = [replace(GOOD, sha256=digest) for digest in ("1" * 64, "e223122c" + "0" * 56)]
    others += [
        replace(GOOD, split=ManifestSplit(*counts)) for counts in ((0, 59), (1, 57), (2, 58))
    ]
    for manifest in (None, *others):
        (finding,) = check_argocd_manifest(manifest, CLUSTER)
        assert "apply nothing from it" in finding


def test_a_later_release_may_have_more_documents():
    cluster = replace(CLUSTER, versions={"argocd": "v3.5.0"})

    assert check_argocd_manifest(replace(GOOD, split=ManifestSplit(1, 60)), cluster) == ()
    assert check_argocd_manifest(replace(GOOD, split=ManifestSplit(0, 61)), cluster) != ()


def test_the_inventory_needs_a_version_and_a_digest_prefix():
    key = "argocd_manifest_sha256"
    for names in (CLUSTER.names, {key: "E223122B"}):
        assert check_argocd_manifest(GOOD, replace(CLUSTER, names=names)) == ()
    for names in ({}, {key: ""}, {key: "e223"}):
        with pytest.raises(InconclusiveError, match=key):
            check_argocd_manifest(GOOD, replace(CLUSTER, names=names))
    with pytest.raises(InconclusiveError, match="has no `argocd`"):
        check_argocd_manifest(None, replace(CLUSTER, versions={}))
