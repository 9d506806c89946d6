"""Parsing of Kubernetes API paths."""

import re
from dataclasses import dataclass, field
from urllib.parse import parse_qs, unquote, urlsplit

from rke2_acceptance.lab.api.objects import RESOURCE_TYPES, ResourceType

_RESOURCE_TYPES_BY_PATH = {
    (resource.group_version, resource.plural): resource for resource in RESOURCE_TYPES
}
_RESOURCE_PATH_PATTERN = re.compile(
    r"(?:api(?=/v1/)|apis(?!/v1/))/(v1|[^/]+/[^/]+)"  # group and version
    r"(?:/namespaces/([^/]+)(?!/(?:status|finalize)\b))?"
    r"/([^/]+)(?:/([^/]+))?(?:/([^/]+))?"  # plural, name, part
)


@dataclass(frozen=True, slots=True)
class RequestTarget:
    """The list, object or subresource that a request refers to. Unused fields are empty."""

    resource: ResourceType
    namespace: str = ""
    name: str = ""
    subresource: str = ""
    query: dict[str, list[str]] = field(default_factory=dict)

    def get_parameter(self, key: str) -> str:
        """Return the first value of a query parameter, or an empty string."""
        return self.query.get(key, [""])[0]


def parse_request_target(path: str) -> RequestTarget | None:
    """Parse a path with its query, or return None if the lab does not serve it."""
    url = urlsplit(path)
    if not (match := _RESOURCE_PATH_PATTERN.fullmatch(url.path.strip("/"))):
        return None
    version, namespace, plural, name, subresource = map(unquote, match.groups(""))
    resource = _RESOURCE_TYPES_BY_PATH.get((version, plural))
    if resource is None or (namespace and not resource.namespaced):
        return None
    return RequestTarget(
        resource, namespace, name, subresource, parse_qs(url.query, keep_blank_values=True)
    )
