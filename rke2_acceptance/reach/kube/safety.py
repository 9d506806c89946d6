"""Classifies the API requests of custom checks: which change nothing, and which are streams."""

from __future__ import annotations

import json
import re
from typing import Final
from urllib.parse import parse_qs, unquote, urlsplit

from rke2_acceptance.asking.requests import KubeChange, KubeGet

_API: Final = r"/(?:api/v1|apis/[^/]+/[^/]+)"
# These subresources run or reach something, whatever the method, and ignore dryRun. Dot segments
# and empty segments could disguise them.
_CONNECTS: Final = re.compile(
    r"/(pods|services|nodes)/[^/]+/(exec|attach|portforward|proxy)(/|$)|/\.\.?(/|$)|//"
)
# The API computes a review and returns it; it stores nothing.
_REVIEW: Final = re.compile(
    r"/apis/authorization\.k8s\.io/[^/]+/(?:(?:self)?subjectaccessreviews|selfsubjectrulesreviews"
    r"|namespaces/[^/]+/localsubjectaccessreviews)"
    r"|/apis/authentication\.k8s\.io/[^/]+/(?:tokenreviews|selfsubjectreviews)"
)
_SUPPORTS_DRY_RUN: Final = re.compile(
    rf"{_API}(?:/namespaces/[^/]+)?+(?:/[^/]+(?:/[^/]+"
    r"(?:/(?:status|scale|eviction|binding|resize|ephemeralcontainers|approval))?)?)?"
)


def is_read_only(request: KubeGet | KubeChange) -> bool:
    """Return whether the request changes nothing: a read, a review or a dry run."""
    path = unquote(urlsplit(request.path).path)
    if _CONNECTS.search(path):
        return False
    if isinstance(request, KubeGet) or request.method in {"HEAD", "OPTIONS"}:
        return True
    if request.method == "POST" and _REVIEW.fullmatch(path):
        return True
    return bool(_SUPPORTS_DRY_RUN.fullmatch(path)) and _dry_run_option(request) == ["All"]


def is_watch(path: str) -> bool:
    """Return whether the path with its query starts a watch."""
    return _is_set(path, "watch") or bool(re.match(rf"{_API}/watch/", path))


def follows_a_log(path: str) -> bool:
    """Return whether the path with its query streams a container's log."""
    return _is_set(path, "follow")


def timeout_seconds(path: str) -> int:
    """Return the query's `timeoutSeconds`, or 0 if it has none."""
    value = _query(path).get("timeoutSeconds", [""])[0]
    return int(value) if re.fullmatch(r"[0-9]{1,9}", value) else 0


def _dry_run_option(request: KubeChange) -> object:
    if request.method != "DELETE" or not request.body:
        return _query(request.path).get("dryRun")
    # If a DELETE has a body, the API reads its options from there and ignores the query.
    try:
        options = json.loads(request.body)
    except (ValueError, RecursionError):
        return None
    return options.get("dryRun") if isinstance(options, dict) else None


def _is_set(path: str, flag: str) -> bool:
    # To the API, every value except these two means true.
    return _query(path).get(flag, ["0"])[0].lower() not in {"0", "false"}


def _query(path: str) -> dict[str, list[str]]:
    return parse_qs(urlsplit(path).query, keep_blank_values=True)
