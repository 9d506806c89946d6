"""A stand-in for Argo CD's pinned manifest: 59 documents, including the large CRD."""

import hashlib
from functools import cache
from typing import Final

ARGOCD_MANIFEST_PATH: Final = "kubernetes/gitops/bootstrap/argocd-install-v3.4.8/install.yaml"
"""The path of the manifest, relative to the infrastructure checkout."""

_CRDS: Final = ("applications", "applicationsets", "appprojects")
_OTHER_DOCUMENT_COUNT: Final = 56


@cache
def build_argocd_manifest() -> str:
    """Return the text of the manifest."""
    crds = [
        "apiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\nmetadata:\n"
        f"  name: {name}.argoproj.io\n"
        for name in _CRDS
    ]
    others = [
        f"apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: argocd-part-{number}\n"
        for number in range(_OTHER_DOCUMENT_COUNT)
    ]
    return "---\n".join((*crds, *others))


@cache
def get_manifest_sha256() -> str:
    """Return the SHA-256 digest of the manifest, as the inventory records it."""
    return hashlib.sha256(build_argocd_manifest().encode()).hexdigest()
