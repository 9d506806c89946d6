"""Lists pods with kubectl on a server, as one tab-separated row of selected fields for each."""

import json
import re
from collections.abc import Sequence
from functools import cache
from typing import Any, Final

from rke2_acceptance.cluster.queries import json_models
from rke2_acceptance.cluster.queries.commands import KUBECTL
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import ParseError
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

# Only these fields leave the node, because environment variables and annotations may be secret.
_STRING_FIELDS: Final = (
    *("metadata.namespace", "metadata.name", "metadata.uid", "metadata.deletionTimestamp"),
    r"metadata.annotations.kubernetes\.io/config\.mirror",
    *("spec.nodeName", "status.phase", "status.startTime", "status.reason"),
)
PLACEMENT_FIELDS: Final = (
    *_STRING_FIELDS,
    *("metadata.labels", "metadata.ownerReferences"),
    *("spec.nodeSelector", "spec.affinity.nodeAffinity", "spec.tolerations"),
)
"""The fields that say where a pod runs, and why."""
STATUS_FIELDS: Final = (
    *_STRING_FIELDS,
    *("metadata.ownerReferences", "status.conditions", "status.containerStatuses"),
)
"""The fields that say whether a pod's containers stay up."""


def build_rows_request(cluster: Cluster, selection: str, fields: Sequence[str]) -> HostCommand:
    """Return the command that prints these fields of the pods that kubectl's options select."""
    row = '{"\\t"}'.join(f"{{.{path}}}" for path in fields)
    template = f"""'{{range .items[*]}}{row}{{"\\n"}}{{end}}'"""
    command = f"{KUBECTL} get pods {selection} -o jsonpath={template}"
    return HostCommand(cluster.api_servers[0].name, command, cluster.limits.kubectl)


def convert_rows(text: str, fields: Sequence[str]) -> str:
    """Return rows of these fields as a pod list in JSON. Any other text is returned unchanged."""
    if not (text.endswith("\n") and "\t" in text.partition("\n")[0]):
        return text
    items = [_parse_row(line, fields) for line in text.split("\n")[:-1]]
    return json.dumps({"kind": "List", "items": items})


@cache
def _split_path(path: str) -> list[str]:
    """Return the keys in a field's path, in which a backslash escapes a dot."""
    return [key.replace("\\", "") for key in re.split(r"(?<!\\)\.", path)]


def _parse_row(line: str, fields: Sequence[str]) -> json_models.JsonObject:
    """Rebuild a partial Pod object from one row."""
    cells = line.split("\t")
    item: dict[str, Any] = {}
    if len(cells) != len(fields):
        raise ParseError("a line does not have the expected pod fields")
    for path, cell in zip(fields, cells, strict=True):
        *parent_keys, key = _split_path(path)
        parent = item
        for parent_key in parent_keys:
            parent = parent.setdefault(parent_key, {})
        if cell:
            is_text = path in _STRING_FIELDS
            parent[key] = cell if is_text else json_models.parse_json(cell)
    return item
