"""`rke2 secrets-encrypt status`, from the node's own configuration and the nodes' annotations."""

from __future__ import annotations

import hashlib
import json
import sys
from typing import TYPE_CHECKING, Any, Final

from . import client
from .paths import CREDENTIALS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from .api import Api, Json

STATUS_URL_PATH: Final = "/v1-rke2/encrypt/status"
HASH_ANNOTATION: Final = "rke2.io/encryption-config-hash"
_CONFIG_FILE_NAME: Final = "encryption-config.json"
_SERVER_NODES_URL_PATH: Final = (
    "/api/v1/nodes?labelSelector=node-role.kubernetes.io%2Fcontrol-plane%3Dtrue"
)
_KEY_TYPE_NAMES: Final = {"aescbc": "AES-CBC", "secretbox": "XSalsa20-POLY1305"}


def compute_hash_annotation() -> str:
    """Return the node's annotation for its encryption configuration, `start-<SHA-256>`."""
    return f"start-{hashlib.sha256((CREDENTIALS / _CONFIG_FILE_NAME).read_bytes()).hexdigest()}"


def get_encryption_status(api: Api, node: str) -> Json:
    """Return the encryption status as the real server does, in the format of `-o json`.

    Raises:
        RuntimeError: This node is not registered.
        ApiError, OSError, http.client.HTTPException: The API request failed.
    """
    path = CREDENTIALS / _CONFIG_FILE_NAME
    if not path.exists():
        return {"stage": "", "activekey": ""}
    providers = json.loads(path.read_text())["resources"][0]["providers"]
    keys = [
        f"{_KEY_TYPE_NAMES[kind]} {key['name']}"
        for provider in providers
        for kind, settings in provider.items()
        if kind in _KEY_TYPE_NAMES
        for key in settings["keys"]
    ]
    hashes = {
        item["metadata"]["name"]: item["metadata"].get("annotations", {}).get(HASH_ANNOTATION)
        for item in api.request("GET", _SERVER_NODES_URL_PATH)["items"]
    }
    local_hash = hashes.get(node)
    if local_hash is None:
        raise RuntimeError(f'nodes "{node}" not found')
    status: Json = {"stage": local_hash.rpartition("-")[0], "activekey": keys[0] if keys else ""}
    if "identity" not in providers[0]:
        status["enable"] = True
    # Like the real server, ignore nodes that lack the annotation.
    other = next((name for name, value in hashes.items() if value and value != local_hash), None)
    if other is None:
        status["hashmatch"] = True
    else:
        status["hasherror"] = f"hash does not match between {node} and {other}"
    if keys[1:]:
        status["inactivekeys"] = keys[1:]
    return status


def run_secrets_encrypt(arguments: Sequence[str]) -> int:
    """Run `rke2 secrets-encrypt status [-o json]` and return its exit status."""
    if not arguments or arguments[0] != "status":
        sys.stderr.write(f"No help topic for '{arguments[0] if arguments else ''}'\n")
        return 3
    try:
        status = client.call_local_supervisor("GET", STATUS_URL_PATH)
    except client.FatalError as error:
        return client.report_fatal_error(error)
    # Any other format gives the text, as with the real tool.
    as_json = list(arguments[1:]) in (["-o", "json"], ["-o=json"])
    sys.stdout.write(
        json.dumps(status, indent="\t") + "\n" if as_json else format_encryption_status(status)
    )
    return 0


def format_encryption_status(status: Any) -> str:
    """Return the status as the real command prints it without `-o json`."""
    if not status["activekey"]:
        return "Encryption Status: Disabled, no configuration file found\n"
    hashes = "All hashes match" if status.get("hashmatch") else status["hasherror"]
    rows = [(" *", status["activekey"])]
    rows += [("", key) for key in status.get("inactivekeys", [])]
    keys = "".join(
        f"{mark:<8}{kind:<10}{name}\n" for mark, key in rows for kind, name in [key.split(" ", 1)]
    )
    return (
        f"Encryption Status: {'Enabled' if status.get('enable') else 'Disabled'}\n"
        f"Current Rotation Stage: {status['stage']}\n"
        f"Server Encryption Hashes: {hashes}\n\n"
        "Active  Key Type  Name\n"
        "------  --------  ----\n"
        f"{keys}\n"
    )
