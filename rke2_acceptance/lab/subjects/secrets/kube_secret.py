"""A Secret as the API has it, and what its values are."""

from __future__ import annotations

from base64 import b64decode, b64encode
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.kinds import new

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import Object
    from rke2_acceptance.lab.model.world import World


def secret(world: World, namespace: str, name: str, data: Object) -> Object:
    """A Secret."""
    uid = world.seed.uuid("secret", namespace, name)
    return new("Secret", namespace, name, world.seed.born, uid) | {"data": data, "type": "Opaque"}


def base64(content: str) -> str:
    """As a Secret holds it."""
    return b64encode(content.encode()).decode()


def decoded(item: Object, key: str) -> str:
    """A value of a Secret."""
    return b64decode(item.get("data", {}).get(key, "")).decode()
