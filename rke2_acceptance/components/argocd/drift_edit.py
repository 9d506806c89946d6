"""Append a newline to one value of a ConfigMap, and revert that edit.

Only this edit is reverted; later changes by others are kept. The apply log stores digests of the
value and not the value itself, which lets the next run revert an edit that a killed run left
behind.
"""

import hashlib
import json
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Any, ClassVar, Final

from msgspec import structs

from rke2_acceptance.cluster.queries.findings import Finding, Fix, format_findings
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.cluster.queries.kube import configuration, objects
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import (
    KUBERNETES,
    HttpResponse,
    KubeChange,
    format_kube_request,
)
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.drills.sandbox.manifests import describe_change_failure
lazy from rke2_acceptance.drills.context import DrillContext

CONFIG_MAP_NAME: Final = "drift-check"
EDIT_STEP: Final = "edit what Git manages"
REVERT_STEP: Final = "restore what Git manages"
_APPENDED_TEXT: Final = "\n"
_LAST_APPLIED_ANNOTATION: Final = "kubectl.kubernetes.io/last-applied-configuration"
_ARGOCD_MANAGER: Final = "argocd-controller"
_SUITE_MANAGER: Final = "OpenAPI-Generator"
"""The API derives this name from the User-Agent of the suite, and of any other Python client."""


class _LastApplied(JsonModel, frozen=True):
    data: dict[str, str] | None = None


class ConfigMap(configuration.ConfigMapWithOwners, frozen=True):
    """A ConfigMap that Git manages. An edit needs its UID and version as preconditions."""

    required: ClassVar[tuple[str, ...]] = ("namespace", "uid", "metadata.resource_version")

    @classmethod
    def placeholder(cls, value: str = "") -> ConfigMap:
        """Return a placeholder ConfigMap for `--plan`."""
        metadata = configuration.MetadataWithOwners(
            name=CONFIG_MAP_NAME,
            namespace=make_placeholder("namespace"),
            uid=make_placeholder("uid"),
            resource_version=make_placeholder("version"),
        )
        return cls(metadata, "ConfigMap", {make_placeholder("key"): value})

    @property
    def data_from_git(self) -> dict[str, str]:
        """Return the data without the keys that a controller added, which Argo CD ignores."""
        keys = self._find_keys_from_git()
        return {key: value for key, value in self.data.items() if keys is None or key in keys}

    def _find_keys_from_git(self) -> set[str] | None:
        """Return the keys that Argo CD has applied, or None if nothing records them."""
        if keys := self._list_keys_of(_ARGOCD_MANAGER):
            return keys
        # A client-side apply does not take over the keys that already had the right values.
        with suppress(KeyError, ParseError):
            applied = as_json(_LastApplied)(self.metadata.annotations[_LAST_APPLIED_ANNOTATION])
            return set(applied.data or ())
        if any(entry.manager == _ARGOCD_MANAGER for entry in self.metadata.managed_fields):
            # A drill that had to revert its own edit has become the manager of that key.
            return self._list_keys_of(_SUITE_MANAGER)
        return None

    def _list_keys_of(self, manager: str) -> set[str]:
        """Return the keys of the data that `managedFields` gives to this manager."""
        return {
            key.removeprefix("f:")
            for entry in self.metadata.managed_fields
            if entry.manager == manager
            for key in entry.fields_v1.data
            if key != "."
        }

    @property
    def labels_and_data(self) -> tuple[dict[str, str], dict[str, str]]:
        """Return the labels and the data, which must be unchanged after the drill."""
        return self.metadata.labels, self.data


class ManagedObjects(Observer):
    """Queries for objects that Git manages."""

    @query
    def config_map(self, namespace: str, name: str) -> Query[ConfigMap | None]:
        """Return the ConfigMap, or None if it does not exist."""
        return objects.query_object(self.cluster, ConfigMap, name, namespace)


def _sha256(value: str) -> str:
    """Return the SHA-256 digest of the string in hexadecimal."""
    return hashlib.sha256(value.encode()).hexdigest()


class ConfigMapEdit(JsonModel, frozen=True):
    """An edit of the data key `entry`.

    `was` and `made` are the value's SHA-256 before and after.
    """

    namespace: str
    name: str
    uid: str
    entry: str
    was: str
    made: str

    @classmethod
    def from_config_map(cls, config_map: ConfigMap) -> ConfigMapEdit:
        """Return the edit of the ConfigMap's alphabetically first key from Git."""
        metadata, (entry, value) = config_map.metadata, min(config_map.data_from_git.items())
        digest_before, digest_after = _sha256(value), _sha256(value + _APPENDED_TEXT)
        return cls(
            metadata.namespace, metadata.name, metadata.uid, entry, digest_before, digest_after
        )

    @classmethod
    def from_log_fields(cls, fields: Mapping[str, Any]) -> ConfigMapEdit | None:
        """Return the edit that a record of the apply log describes, or None if it has none."""
        with suppress(ParseError):
            return convert_json(fields.get("edit"), cls)
        return None

    @property
    def manual_revert_hint(self) -> Fix:
        """Return instructions for reverting the edit by hand."""
        return Fix(f"remove the trailing newline from data.{self.entry} of {self}")

    def __str__(self) -> str:
        return f"ConfigMap {self.namespace}/{self.name}"

    def fetch_config_map(self, context: DrillContext) -> ConfigMap | None:
        """Fetch the ConfigMap that now has this name, or return None if there is none."""
        return ManagedObjects(context.cluster, context.client).config_map.refresh(
            self.namespace, self.name
        )

    def apply(self, context: DrillContext, config_map: ConfigMap) -> None:
        """Make the edit, unless the ConfigMap has changed or the drill has been stopped."""
        context.require_change_allowed()
        self._send_patch(
            context, EDIT_STEP, config_map, config_map.data[self.entry] + _APPENDED_TEXT
        )

    def revert(self, context: DrillContext) -> str:
        """Revert the edit if it is still there, and return a message that describes the outcome.

        Raises:
            InconclusiveError: The edit may still be in place.
        """
        placeholder: ConfigMap | None = ConfigMap.placeholder(_APPENDED_TEXT)
        config_map = context.or_placeholder(
            lambda: context.retry_once(lambda: self.fetch_config_map(context)), placeholder
        )
        if config_map is None or config_map.metadata.uid != self.uid:
            return f"{self} is {'gone' if config_map is None else 'a different object now'}"
        value = config_map.data.get(self.entry)
        if value is None or _sha256(value) != self.made:
            is_original = value is not None and _sha256(value) == self.was
            state = "is in its original state" if is_original else "was changed by someone else"
            return f"{self} {state}"
        self._send_patch(context, REVERT_STEP, config_map, value.removesuffix(_APPENDED_TEXT))
        return f"{self} was restored"

    def _send_patch(
        self, context: DrillContext, step: str, config_map: ConfigMap, value: str
    ) -> None:
        """Log and then send one PATCH that applies only to this version of the ConfigMap."""
        version, path = (
            config_map.metadata.resource_version,
            ConfigMap.path_of(self.name, self.namespace),
        )
        patch = {"metadata": {"resourceVersion": version}, "data": {self.entry: value}}
        request = KubeChange("PATCH", path, context.cluster.limits.kubectl, json.dumps(patch))
        log = partial(context.log, step, host=KUBERNETES, command=format_kube_request(request))
        if not log(state="sending", edit=structs.asdict(self)) and step == EDIT_STEP:
            raise InconclusiveError(
                Finding(f"{self} was not edited: the apply log cannot be written")
            )
        result = context.client.refresh([request])[request]
        if not isinstance(result, HttpResponse) or result.status != 200:
            log(
                state="failed" if isinstance(result, HttpResponse) else "unknown",
                why=describe_change_failure(result),
            )
            raise InconclusiveError(
                format_findings([describe_change_failure(result)], f"{self}: {step}")
            )
        log(state="done", mark="EDIT" if step == EDIT_STEP else "UNDO", said=str(self))
