"""Classifies the API requests of custom checks: which change nothing, and which are streams."""

from __future__ import annotations

import json
import re
from typing import Final
from urllib.parse import parse_qs, unquote, urlsplit

from rke2_acceptance.queries.requests import KubeChange, KubeGet

_API_PREFIX_PATTERN: Final = r"/(?:api/v1|apis/[^/]+/[^/]+)"
# These subresources run or reach something, whatever the method, and ignore dryRun. Dot segments
# and empty segments could disguise them.
_CONNECT_SUBRESOURCE_PATTERN: Final = re.compile(
    r"/(pods|services|nodes)/[^/]+/(exec|attach|portforward|proxy)(/|$)|/\.\.?(/|$)|//"
)
# The API computes a review and returns it; it stores nothing.
_REVIEW_PATH_PATTERN: Final = re.compile(
    r"/apis/authorization\.k8s\.io/[^/]+/(?:(?:self)?subjectaccessreviews|selfsubjectrulesreviews"
    r"|namespaces/[^/]+/localsubjectaccessreviews)"
    r"|/apis/authentication\.k8s\.io/[^/]+/(?:tokenreviews|selfsubjectreviews)"
)
_SUPPORTS_DRY_RUN: Final = re.compile(
    rf"{_API_PREFIX_PATTERN}(?:/namespaces/[^/]+)?+(?:/[^/]+(?:/[^/]+"
    r"(?:/(?:status|scale|eviction|binding|resize|ephemeralcontainers|approval))?)?)?"
)


def is_read_only(request: KubeGet | KubeChange) -> bool:
    """Return whether the request changes nothing: a read, a review or a dry run."""
    path = unquote(urlsplit(request.path).path)
    if _CONNECT_SUBRESOURCE_PATTERN.search(path):
        return False
    if isinstance(request, KubeGet) or request.method in {"HEAD", "OPTIONS"}:
        return True
    if request.method == "POST" and _REVIEW_PATH_PATTERN.fullmatch(path):
        return True
    return bool(_SUPPORTS_DRY_RUN.fullmatch(path)) and _get_dry_run_option(request) == ["All"]


def is_watch(path: str) -> bool:
    """Return whether the path with its query starts a watch."""
    return _is_flag_set(path, "watch") or bool(re.match(rf"{_API_PREFIX_PATTERN}/watch/", path))


def is_log_follow(path: str) -> bool:
    """Return whether the path with its query streams a container's log."""
    return _is_flag_set(path, "follow")


def get_timeout_seconds(path: str) -> int:
    """Return the query's `timeoutSeconds`, or 0 if it has none."""
    value = _parse_query(path).get("timeoutSeconds", [""])[0]
    return int(value) if re.fullmatch(r"[0-9]{1,9}", value) else 0


def _get_dry_run_option(request: KubeChange) -> object:
    """Return the `dryRun` value that the API would read from the request, or None."""
    if request.method != "DELETE" or not request.body:
        return _parse_query(request.path).get("dryRun")
    # If a DELETE has a body, the API reads its options from there and ignores the query.
    try:
        options = json.loads(request.body)
    except (ValueError, RecursionError):
        return None
    return options.get("dryRun") if isinstance(options, dict) else None


def _is_flag_set(path: str, flag: str) -> bool:
    """Return whether the API would read this query parameter as true."""
    # To the API, every value except these two means true.
    return _parse_query(path).get(flag, ["0"])[0].lower() not in {"0", "false"}


def _parse_query(path: str) -> dict[str, list[str]]:
    """Return the query parameters of a URL path, including those with empty values."""
    return parse_qs(urlsplit(path).query, keep_blank_values=True)
