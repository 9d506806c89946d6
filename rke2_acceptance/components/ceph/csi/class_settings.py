"""What the StorageClass must be like, in the files (F2.pre) and in the cluster (F2.class).

A class cannot be edited once it exists, so both gates apply the same rules.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import shorten
from rke2_acceptance.components.ceph.csi.class_secrets import PARAMETER_PREFIX
from rke2_acceptance.components.ceph.inventory_keys import require_ceph
from rke2_acceptance.components.secrets.at_rest import get_ceph_secret_ref
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.components.ceph.csi.class_secrets import SecretUse

RBD_PROVISIONER: Final = "rbd.csi.ceph.com"
_MAX_VALUE_LENGTH: Final = 253
_CORRECT_FILE: Final = Fix(
    "correct the class in a reviewed pull request before you install it: F2.class demands the "
    "same, and a class cannot be edited"
)


class ClassSettings(NamedTuple):
    """The settings of a StorageClass that the gates judge."""

    name: str
    provisioner: str
    allows_expansion: bool
    reclaim_policy: str
    pool: str
    secrets: tuple[SecretUse, ...]


def list_class_problems(
    settings: ClassSettings, expected_fields: Mapping[str, object], cluster: Cluster
) -> Iterator[str]:
    """Yield a message for each setting that differs from the test's values or the inventory.

    Raises:
        InconclusiveError: The test expects a value of a field that is not read.
    """
    fields = {
        "provisioner": settings.provisioner,
        "allowVolumeExpansion": settings.allows_expansion,
        "reclaimPolicy": settings.reclaim_policy,
    }
    if unread := ", ".join(sorted(expected_fields.keys() - fields.keys())):
        hint = Fix(
            f"expect only {', '.join(fields)} there; check others with `assert` in F2.class",
            Effect.HARMLESS,
        )
        message = f"the edited test expects a value for {unread}, which cannot be compared"
        raise InconclusiveError(Finding(message, hint=hint))
    secret = get_ceph_secret_ref(cluster)
    parameters = {key: value for use in settings.secrets for key, value in use.parameters.items()}
    comparisons: list[tuple[str, object, object]] = [
        *((key, fields[key], value) for key, value in expected_fields.items()),
        ("pool", settings.pool, require_ceph(cluster).pool),
    ]
    for operation in ("provisioner", "node-stage"):
        for part, value in (("namespace", secret.namespace), ("name", secret.name)):
            key = f"{PARAMETER_PREFIX}{operation}-secret-{part}"
            comparisons.append((key, parameters.get(key), value))
    for key, observed, expected in comparisons:
        if observed != expected:
            yield f"{key} is {shorten(repr(observed), _MAX_VALUE_LENGTH)}, expected {expected!r}"
    for part in ("name", "namespace"):
        key = f"{PARAMETER_PREFIX}controller-expand-secret-{part}"
        if expected_fields.get("allowVolumeExpansion") and key not in parameters:
            yield f"{key} is missing, so no volume could be expanded"


def check_classes_in_files(
    classes: Sequence[tuple[str, ClassSettings]],
    expected_fields: Mapping[str, object],
    cluster: Cluster,
) -> Iterator[Finding]:
    """Yield a finding for whatever would fail F2.class once the files are installed.

    Args:
        classes: Each class of the RBD driver, after the path of its file.
        expected_fields: The values that the class's fields must have, by their names in the API.
        cluster: The inventory, which names the class that F2.class reads.
    """
    name = require_ceph(cluster).storage_class
    own = [(path, settings) for path, settings in classes if settings.name == name]
    if classes and not own:
        names = ", ".join(settings.name for _, settings in classes)
        yield Finding(
            f"the files have no StorageClass named {name}, but only {excerpt(names)}",
            hint=Fix("rename the class in a reviewed pull request, or set `ceph.storage_class`"),
        )
    for path, settings in own or (classes if len(classes) == 1 else ()):
        for problem in list_class_problems(settings, expected_fields, cluster):
            yield Finding(f"in {path}, {problem}", hint=_CORRECT_FILE)
