"""Reads the settings with which Argo CD overlooks differences in all Applications."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, TypeVar

from msgspec import structs

from rke2_acceptance.cluster.queries.json_models import convert_json
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.argocd import IgnoredDifference
from rke2_acceptance.cluster.queries.kube.configuration import ConfigMap
from rke2_acceptance.cluster.queries.kube.model import parse_object
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.workstation.yaml_loader import YAML_ERRORS, load_yaml
from rke2_acceptance.components.argocd.cli import get_argocd_namespace

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

_T = TypeVar("_T")

SERVER_SIDE_DIFF: Final = "ServerSideDiff=true"
_COMBINED_KEY: Final = "resource.customizations"
_KEY_PREFIX: Final = f"{_COMBINED_KEY}.ignoreDifferences."


class ArgoCdSettings(Observer):
    """Queries for Argo CD's settings."""

    @query
    def ignored_differences(self) -> Query[tuple[IgnoredDifference, ...] | None]:
        """Return the rules in argocd-cm, or None if reading it is forbidden."""
        return self._read_settings("argocd-cm", parse_ignored_differences)

    @query
    def compare_options(self) -> Query[tuple[str, ...] | None]:
        """Return the compare options that argocd-cmd-params-cm turns on, or None if forbidden."""
        return self._read_settings("argocd-cmd-params-cm", _parse_compare_options)

    def _read_settings(
        self, name: str, parse: Callable[[Mapping[str, str]], tuple[_T, ...]]
    ) -> Query[tuple[_T, ...] | None]:
        """Parse the data of this ConfigMap of Argo CD, or return None if it is forbidden."""
        path = ConfigMap.path_of(name, get_argocd_namespace(self.cluster))
        result = yield KubeGet(path, self.cluster.limits.kubectl)
        if objects.is_forbidden(result):
            return None
        settings = objects.parse_response_or_none(
            result, lambda text: parse(parse_object(text, ConfigMap).data)
        )
        return settings or ()


def _parse_compare_options(parameters: Mapping[str, str]) -> tuple[str, ...]:
    """Return the controller's parameters in the form of an Application's compare options."""
    is_on = parameters.get("controller.diff.server.side", "").lower() == "true"
    return (SERVER_SIDE_DIFF,) if is_on else ()


def parse_ignored_differences(settings: Mapping[str, str]) -> tuple[IgnoredDifference, ...]:
    """Return the rules in argocd-cm's data, which has one key for each kind or one for all."""
    combined = _load_mapping(settings.get(_COMBINED_KEY, ""), _COMBINED_KEY)
    texts = {
        group_and_kind: customization.get("ignoreDifferences")
        for group_and_kind, customization in convert_json(
            combined, dict[str, dict[str, Any]]
        ).items()
    }
    for key, value in settings.items():
        if key.startswith(_KEY_PREFIX):
            name = key.removeprefix(_KEY_PREFIX)
            texts["*/*" if name == "all" else name.replace("_", "/")] = value
    rules = []
    for group_and_kind, text in texts.items():
        fields = _load_mapping(text, f"the rule for {group_and_kind}")
        if fields:
            group, _, kind = group_and_kind.rpartition("/")
            rule = convert_json(fields, IgnoredDifference)
            rules.append(structs.replace(rule, group=group, kind=kind, namespace="", name=""))
    return tuple(rules)


def _load_mapping(text: object, description: str) -> dict[object, object]:
    """Return the entries that have a value in a YAML mapping, which may be empty."""
    try:
        value = load_yaml(text) if isinstance(text, str) else text
    except YAML_ERRORS:
        raise ParseError(f"{description} is not valid YAML") from None
    if not isinstance(value, dict | None):
        raise ParseError(f"{description} is not a mapping")
    return {key: item for key, item in (value or {}).items() if item}
