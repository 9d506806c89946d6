"""One newline at the end of one value of a ConfigMap, and how it is taken back.

Taken back is only that: what anybody else made of the object since stays as it is. The log keeps
the digests of the value, not the value, so that the next run can take back what a dead one left.
"""

from __future__ import annotations

import hashlib
import json
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Literal

from msgspec import field, structs

from rke2_acceptance.components.argocd.api_types import Name
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, format_findings
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import (
    KUBERNETES,
    HttpResponse,
    KubeChange,
    KubeGet,
    format_kube_request,
)
from rke2_acceptance.queries.results import ParseError
from rke2_acceptance.sandbox.manifests import describe_change_failure

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.drills.context import DrillContext

EDIT_STEP: Final = "edit what Git manages"
REVERT_STEP: Final = "restore what Git manages"
_APPENDED_TEXT: Final = "\n"
_LAST_APPLIED_ANNOTATION: Final = "kubectl.kubernetes.io/last-applied-configuration"
_CONFIG_MAP_PATH: Final = "/api/v1/namespaces/{}/configmaps/{}"


class _Metadata(JsonModel, frozen=True):
    namespace: str
    name: Name
    uid: str
    resource_version: str
    labels: dict[str, str] = field(default_factory=dict)
    annotations: dict[str, str] = field(default_factory=dict)


class _LastApplied(JsonModel, frozen=True):
    data: dict[str, str] | None = None


class ConfigMap(JsonModel, frozen=True):
    """One ConfigMap, as far as Git says what it is; what is binary is left alone."""

    kind: Literal["ConfigMap"]
    metadata: _Metadata
    data: dict[str, str] = field(default_factory=dict)
    immutable: bool = False

    @classmethod
    def placeholder(cls, value: str = "") -> ConfigMap:
        """What stands for one in a plan."""
        about = _Metadata(
            make_placeholder("namespace"),
            make_placeholder("configmap"),
            make_placeholder("uid"),
            make_placeholder("version"),
        )
        return cls("ConfigMap", about, {make_placeholder("key"): value})

    @property
    def data_from_git(self) -> dict[str, str]:
        """Its data, without the keys that a controller added and that Argo CD does not compare."""
        with suppress(KeyError, ParseError):
            applied = (
                as_json(_LastApplied)(self.metadata.annotations[_LAST_APPLIED_ANNOTATION]).data
                or {}
            )
            return {key: value for key, value in self.data.items() if key in applied}
        return self.data

    @property
    def labels_and_data(self) -> tuple[dict[str, str], dict[str, str]]:
        """What must be equal again: labels and data."""
        return self.metadata.labels, self.data


class ManagedObjects(Observer):
    """Objects that Git manages."""

    @query
    def config_map(self, namespace: str, name: str) -> Query[ConfigMap | None]:
        """One ConfigMap; None if the API says that it is not there."""
        answer = yield KubeGet(
            _CONFIG_MAP_PATH.format(namespace, name), self.cluster.limits.kubectl
        )
        return objects.parse_response_or_none(answer, as_json(ConfigMap))


def _sha256(value: str) -> str:
    return hashlib.sha256(value.encode()).hexdigest()


class ConfigMapEdit(JsonModel, frozen=True):
    """Which `entry` of which object; `was` and `made` are the value's SHA-256 before and after."""

    namespace: str
    name: str
    uid: str
    entry: str
    was: str
    made: str

    @classmethod
    def from_config_map(cls, config_map: ConfigMap) -> ConfigMapEdit:
        """The edit of its first value."""
        about, (entry, value) = config_map.metadata, min(config_map.data_from_git.items())
        was, made = _sha256(value), _sha256(value + _APPENDED_TEXT)
        return cls(about.namespace, about.name, about.uid, entry, was, made)

    @classmethod
    def from_log_fields(cls, fields: Mapping[str, Any]) -> ConfigMapEdit | None:
        """What a line of the log tells of one; None if it does not."""
        with suppress(ParseError):
            return convert_json(fields.get("edit"), cls)
        return None

    @property
    def manual_revert_hint(self) -> str:
        """How a human takes it back."""
        return f"take the newline from the end of data.{self.entry} of {self}, or sync root"

    def __str__(self) -> str:
        return f"ConfigMap {self.namespace}/{self.name}"

    def fetch_config_map(self, context: DrillContext) -> ConfigMap | None:
        """What has the object's name now."""
        return ManagedObjects(context.cluster, context.client).config_map.refresh(
            self.namespace, self.name
        )

    def apply(self, context: DrillContext, config_map: ConfigMap) -> None:
        """Make it, if the object is still as it was seen and nobody has stopped the drill."""
        context.require_change_allowed()
        self._send_patch(
            context, EDIT_STEP, config_map, config_map.data[self.entry] + _APPENDED_TEXT
        )

    def revert(self, context: DrillContext) -> str:
        """Take it back, if it is there; what was found. `InconclusiveError` if it may be there still."""
        on_paper: ConfigMap | None = ConfigMap.placeholder(_APPENDED_TEXT)
        seen = context.or_placeholder(
            lambda: context.retry_once(lambda: self.fetch_config_map(context)), on_paper
        )
        if seen is None or seen.metadata.uid != self.uid:
            return f"{self} is {'gone' if seen is None else 'another one now'}"
        value = seen.data.get(self.entry)
        if value is None or _sha256(value) != self.made:
            back = value is not None and _sha256(value) == self.was
            return f"{self} {'is as it was' if back else 'was changed by somebody since'}"
        self._send_patch(context, REVERT_STEP, seen, value.removesuffix(_APPENDED_TEXT))
        return f"{self} is as it was again"

    def _send_patch(
        self, context: DrillContext, step: str, config_map: ConfigMap, value: str
    ) -> None:
        """One PATCH of exactly that state, recorded before it is sent."""
        version, path = (
            config_map.metadata.resource_version,
            _CONFIG_MAP_PATH.format(self.namespace, self.name),
        )
        patch = {"metadata": {"resourceVersion": version}, "data": {self.entry: value}}
        request = KubeChange("PATCH", path, context.cluster.limits.kubectl, json.dumps(patch))
        log = partial(context.log, step, host=KUBERNETES, command=format_kube_request(request))
        if not log(state="sending", edit=structs.asdict(self)) and step == EDIT_STEP:
            raise InconclusiveError(Finding(f"{self} is not edited, the apply log is broken"))
        answer = context.client.refresh([request])[request]
        if not isinstance(answer, HttpResponse) or answer.status != 200:
            log(
                state="failed" if isinstance(answer, HttpResponse) else "unknown",
                why=describe_change_failure(answer),
            )
            raise InconclusiveError(
                format_findings([describe_change_failure(answer)], f"{self}: {step}")
            )
        log(state="done", mark="EDIT" if step == EDIT_STEP else "UNDO", said=str(self))
