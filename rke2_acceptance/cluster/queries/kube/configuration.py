"""The models of ConfigMaps and Secrets."""

from base64 import b64decode
from typing import Any, ClassVar

from msgspec import field

from rke2_acceptance.cluster.queries.kube.model import Metadata, Object, Struct, Write
from rke2_acceptance.cluster.queries.results import ParseError


class ConfigMap(Object, frozen=True):
    """A ConfigMap. Binary data is ignored."""

    kind_name: ClassVar[str] = "ConfigMap"
    path: ClassVar[str] = "/api/v1/configmaps"
    data: dict[str, str] = field(default_factory=dict)
    immutable: bool = False


class _OwnedFields(Struct, frozen=True):
    data: dict[str, Any] = field(name="f:data", default_factory=dict)


class _FieldManager(Write, frozen=True):
    manager: str = ""
    fields_v1: _OwnedFields = _OwnedFields()


class MetadataWithOwners(Metadata, frozen=True):
    """Metadata with the owner of each key, which no other check needs to decode."""

    managed_fields: tuple[_FieldManager, ...] = ()


class ConfigMapWithOwners(ConfigMap, frozen=True):
    """A ConfigMap whose metadata says who has written each key."""

    metadata: MetadataWithOwners


class Secret(Object, frozen=True):
    """A Secret. Neither its `repr` nor an error about it contains a value."""

    kind_name: ClassVar[str] = "Secret"
    path: ClassVar[str] = "/api/v1/secrets"
    data: dict[str, str] = field(default_factory=dict)

    def read_text(self, key: str) -> str:
        """Return the text under the key, which is empty if the key is missing.

        Raises:
            ParseError: The value is not base64-encoded text.
        """
        try:
            return b64decode(self.data.get(key, ""), validate=True).decode("utf-8")
        except ValueError:
            raise ParseError(f"data.{key} is not base64-encoded text") from None
