"""A Secret as the API has it, and what its values are."""

from __future__ import annotations

from base64 import b64decode, b64encode
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.builders import build_object

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import KubeObject
    from rke2_acceptance.lab.model.world import World


def build_secret(world: World, namespace: str, name: str, data: KubeObject) -> KubeObject:
    """A Secret."""
    uid = world.seed.derive_uuid("secret", namespace, name)
    return build_object("Secret", namespace, name, world.seed.created_at, uid) | {
        "data": data,
        "type": "Opaque",
    }


def encode_base64(content: str) -> str:
    """As a Secret holds it."""
    return b64encode(content.encode()).decode()


def decode_secret_value(secret: KubeObject, key: str) -> str:
    """A value of a Secret."""
    return b64decode(secret.get("data", {}).get(key, "")).decode()
