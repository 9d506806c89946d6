"""What a path of the Kubernetes API names."""

import re
from dataclasses import dataclass, field
from urllib.parse import parse_qs, unquote, urlsplit

from rke2_acceptance.lab.api.objects import RESOURCE_TYPES, ResourceType

_RESOURCE_TYPES_BY_PATH = {(each.group_version, each.plural): each for each in RESOURCE_TYPES}
_RESOURCE_PATH_PATTERN = re.compile(
    r"(?:api(?=/v1/)|apis(?!/v1/))/(v1|[^/]+/[^/]+)"  # group and version
    r"(?:/namespaces/([^/]+)(?!/(?:status|finalize)\b))?"
    r"/([^/]+)(?:/([^/]+))?(?:/([^/]+))?"  # plural, name, part
)


@dataclass(frozen=True, slots=True)
class RequestTarget:
    """A list, an object, or a part of one such as `log`; what does not apply is empty."""

    resource: ResourceType
    namespace: str = ""
    name: str = ""
    subresource: str = ""
    query: dict[str, list[str]] = field(default_factory=dict)

    def get_parameter(self, key: str) -> str:
        """The query's first value of that key, or nothing."""
        return self.query.get(key, [""])[0]


def parse_request_target(path: str) -> RequestTarget | None:
    """What the path with its query names; None if the lab serves nothing there."""
    url = urlsplit(path)
    if not (match := _RESOURCE_PATH_PATTERN.fullmatch(url.path.strip("/"))):
        return None
    version, namespace, plural, name, part = map(unquote, match.groups(""))
    resource = _RESOURCE_TYPES_BY_PATH.get((version, plural))
    if resource is None or (namespace and not resource.namespaced):
        return None
    return RequestTarget(
        resource, namespace, name, part, parse_qs(url.query, keep_blank_values=True)
    )
