"""Removal of free-form fields from Kubernetes objects before they are shown or stored.

Users can put anything into these fields, so redaction cannot recognize the secrets in them.
"""

from __future__ import annotations

import json
import re
from typing import Any, Final

WITHHELD_MARKER: Final = "[not kept]"
_WITHHELD_KEYS: Final = frozenset(
    {
        *("env", "command", "args", "httpHeaders", "annotations", "managedFields"),
        *("data", "binaryData", "stringData", "volumeAttributes", "flexVolume"),
        *("helm", "helm_values", "valuesContent", "kustomize", "plugin", "jsonnet", "info"),
    }
)
_WITHHELD_KEY_PATTERN: Final = re.compile(rf'"(?:{"|".join(_WITHHELD_KEYS)})"\s*:'.encode())
_CHECKED_ANNOTATIONS: Final = frozenset(
    {
        "kubernetes.io/config.mirror",
        "etcd.rke2.cattle.io/node-name",
        "rke2.io/encryption-config-hash",
    }
)


def withhold_user_fields(body: bytes) -> bytes:
    """Return a response body with the values of free-form fields replaced by a marker.

    A body that is not complete JSON is truncated at the first such field.
    """
    if not (first_match := _WITHHELD_KEY_PATTERN.search(body)):
        return body
    try:
        redacted = json.loads(body, object_hook=_withhold_in_object)
        return json.dumps(redacted, indent=1 if b"\n" in body[:9] else None).encode()
    except (ValueError, RecursionError):
        return body[: first_match.end()] + f" {WITHHELD_MARKER}, nor is the rest".encode()


def _withhold_in_object(item: dict[str, Any]) -> dict[str, Any]:
    """Replace the free-form fields of one JSON object with the marker, in place."""
    for key in _WITHHELD_KEYS.intersection(item):
        if key == "annotations" and isinstance(item[key], dict):
            item[key] = {
                name: value if name in _CHECKED_ANNOTATIONS else WITHHELD_MARKER
                for name, value in item[key].items()
            }
        elif key != "data" or "metadata" in item:
            item[key] = WITHHELD_MARKER
    return item
