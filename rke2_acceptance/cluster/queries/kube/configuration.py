"""The models of ConfigMaps and Secrets."""

from __future__ import annotations

from base64 import b64decode
from typing import ClassVar

from msgspec import field

from rke2_acceptance.cluster.queries.kube.model import Object
from rke2_acceptance.cluster.queries.results import ParseError


class ConfigMap(Object, frozen=True):
    """A ConfigMap. Binary data is ignored."""

    kind_name: ClassVar[str] = "ConfigMap"
    path: ClassVar[str] = "/api/v1/configmaps"
    data: dict[str, str] = field(default_factory=dict)
    immutable: bool = False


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
