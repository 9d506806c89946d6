"""Runs `kubectl get -o json` on a server, and reads JSON that no model describes."""

import re
from collections.abc import Callable
from typing import Final

from rke2_acceptance.cluster.queries import json_models
from rke2_acceptance.cluster.queries.commands import KUBECTL
from rke2_acceptance.cluster.queries.json_models import JsonModel, JsonObject, as_json
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, Result
from rke2_acceptance.cluster.queries.results import ParseError, parse_stdout, require_success
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

_KLOG_PATTERN: Final = re.compile(
    r"(?P<level>[IWEF])\d{4} \d\d:\d\d:\d\d\.\d+ +\d+ [\w./-]+\.go:\d+\] (?P<text>.*)"
)
_DISCOVERY_ERROR_PATTERN: Final = re.compile(
    r"(?:\"Unhandled Error\" err=\")?couldn't get resource list for "
    r"(?P<group>[a-z0-9.-]+)/v\w+: .*"
)
_API_WARNING_PREFIX: Final = "Warning: "


def build_kubectl_get(cluster: Cluster, resource: str, host: str | None = None) -> HostCommand:
    """Return a request that runs `kubectl get` on a server, the first by default.

    This is how the runbook reads objects before phase E.
    """
    return HostCommand(
        host or cluster.api_servers[0].name,
        f"{KUBECTL} get {resource} -o json",
        cluster.limits.kubectl,
    )


def parse_kubectl_result[T](result: Result, parse: Callable[[str], T]) -> T:
    """Parse the result of `build_kubectl_get` with `parse`. The command must have succeeded."""
    return parse_stdout(require_success(result), parse)


def filter_kubectl_stderr(result: CommandResult, api_group: str = "") -> tuple[str, ...]:
    """Return the lines of kubectl's stderr without warnings and unrelated discovery errors.

    Errors about listing the resources of groups other than `api_group` are dropped. They always
    occur on a cluster without a CNI, where the server for `metrics.k8s.io` cannot run yet. A
    failure to list the groups, or to list `api_group` itself, is always kept.
    """
    return tuple(line for line in result.stderr_lines if not _is_noise(line, api_group))


def _is_noise(line: str, api_group: str) -> bool:
    """Return whether a stderr line is informational, a warning or about another API group."""
    klog_match = _KLOG_PATTERN.fullmatch(line)
    if klog_match is None:
        return line.startswith(_API_WARNING_PREFIX)
    discovery_error = _DISCOVERY_ERROR_PATTERN.fullmatch(klog_match["text"])
    return discovery_error["group"] != api_group if discovery_error else klog_match["level"] in "IW"


class _ObjectList(JsonModel, frozen=True):
    kind: str
    items: list[JsonObject]


def parse_list_items(text: str) -> list[JsonObject]:
    """Return the items of a Kubernetes list in JSON. An empty list is valid."""
    object_list = as_json(_ObjectList)(text)
    if not object_list.kind.endswith("List"):
        raise ParseError("the response is not a list")
    return object_list.items


def get_object_field(parent: json_models.JsonObject, key: str) -> json_models.JsonObject:
    """Return a nested object such as `spec`, or an empty one if the key is missing."""
    return json_models.require_object(parent.get(key, {}), key)


def get_object_list(parent: json_models.JsonObject, key: str) -> list[json_models.JsonObject]:
    """Return an array of objects, or an empty list if the key is missing."""
    return [
        json_models.require_object(item, key)
        for item in json_models.require_array(parent.get(key, []), key)
    ]
