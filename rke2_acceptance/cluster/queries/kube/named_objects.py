"""Helpers for objects that are named as `namespace/name`."""

import shlex

from rke2_acceptance.cluster.queries.kube.model import Object, decode_page
from rke2_acceptance.cluster.queries.kube.objects import parse_response
from rke2_acceptance.common.messages.text import sanitize
lazy from rke2_acceptance.cluster.queries.requests import Result


def read_list[ObjectT: Object](result: Result, kind: type[ObjectT]) -> dict[str, ObjectT]:
    """Return the objects of a list by `namespace/name`, except those that are being deleted."""
    listing = parse_response(result, lambda text: decode_page(text, kind))
    return {sanitize(str(item.metadata), 320): item for item in listing.items if not item.deleting}


def format_kubectl(verb: str, kind: str, name: str) -> str:
    """Return the kubectl command for an object that is named as `namespace/name`."""
    namespace, _, name = sanitize(name, 320).partition("/")
    return shlex.join(["kubectl", "-n", namespace, verb, kind.lower(), name])
