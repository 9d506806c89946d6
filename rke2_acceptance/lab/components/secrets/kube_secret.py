"""Helpers for building Secret objects and reading their values."""

from base64 import b64decode, b64encode

from rke2_acceptance.lab.api.objects import build_object
lazy from rke2_acceptance.lab.api.objects import KubeObject
lazy from rke2_acceptance.lab.model.world import World


def build_secret(world: World, namespace: str, name: str, data: KubeObject) -> KubeObject:
    """Return an Opaque Secret with this base64-encoded data."""
    uid = world.seed.derive_uuid("secret", namespace, name)
    return build_object("Secret", namespace, name, world.seed.created_at, uid) | {
        "data": data,
        "type": "Opaque",
    }


def encode_base64(content: str) -> str:
    """Return the text encoded in base64, as a Secret stores it."""
    return b64encode(content.encode()).decode()


def decode_secret_value(secret: KubeObject, key: str) -> str:
    """Return the decoded value of a key in the Secret, or an empty string if it is missing."""
    return b64decode(secret.get("data", {}).get(key, "")).decode()
