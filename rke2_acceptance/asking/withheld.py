"""What people write into objects as they like is never shown: no redaction knows its secrets."""

from __future__ import annotations

import json
import re
from typing import Any, Final

NOT_KEPT: Final = "[not kept]"
_KEYS: Final = frozenset(
    {
        *("env", "command", "args", "httpHeaders", "annotations", "managedFields"),
        *("data", "binaryData", "stringData", "volumeAttributes", "flexVolume"),
        *("helm", "helm_values", "valuesContent", "kustomize", "plugin", "jsonnet", "info"),
    }
)
_ANY: Final = re.compile(rf'"(?:{"|".join(_KEYS)})"\s*:'.encode())
_JUDGED: Final = frozenset(
    {
        "kubernetes.io/config.mirror",
        "etcd.rke2.cattle.io/node-name",
        "rke2.io/encryption-config-hash",
    }
)


def withheld(answer: bytes) -> bytes:
    """An answer without them; of one that is no whole JSON, what stands before the first."""
    if not (first := _ANY.search(answer)):
        return answer
    try:
        kept = json.loads(answer, object_hook=_without)
        return json.dumps(kept, indent=1 if b"\n" in answer[:9] else None).encode()
    except (ValueError, RecursionError):
        return answer[: first.end()] + f" {NOT_KEPT}, nor is the rest".encode()


def _without(item: dict[str, Any]) -> dict[str, Any]:
    for key in _KEYS.intersection(item):
        if key == "annotations" and isinstance(item[key], dict):
            item[key] = {
                name: each if name in _JUDGED else NOT_KEPT for name, each in item[key].items()
            }
        elif key != "data" or "metadata" in item:
            item[key] = NOT_KEPT
    return item
