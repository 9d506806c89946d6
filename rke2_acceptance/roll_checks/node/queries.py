"""Queries of what really runs on one node. Each takes a single round of requests."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.api import Readyz, build_local_readyz_command, parse_readyz
from rke2_acceptance.queries.commands import RKE2
from rke2_acceptance.queries.host import units
from rke2_acceptance.queries.host.partial_results import unexpected_result_error
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.pods import parse_selected_pods
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.transport.adaptation import DATA_DIR

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.host.units import Unit
    from rke2_acceptance.queries.kube.pod import Pod

MANIFESTS: Final = f"{DATA_DIR}/agent/pod-manifests"
# RKE2 creates this Secret in every cluster. A single object is read from etcd and decrypted,
# whereas a list may come from the API server's cache.
_SECRET_PATH: Final = "/api/v1/namespaces/kube-system/secrets/rke2-serving"
_CURL_ERRORS: Final = {7: "refused", 28: "timed out", 35: "TLS handshake failed", 56: "reset"}
_MANIFEST_LINE: Final = re.compile(
    r'(?m)^.*/pod-manifests/([\w.-]+)\.yaml:[ -]*"?(uid|image)"?: *"?([^\s",]+)'
)


@dataclass(frozen=True, slots=True)
class Manifest:
    """The manifest of a static pod. RKE2 derives the UID from the rest of its content."""

    uid: str = ""
    image: str = ""


class _ApiVersion(JsonModel, frozen=True):
    git_version: str


class NodeRuntime(Observer):
    """Queries of RKE2's binary, process, static pods and API server on a node."""

    @query
    def unit(self, node: Node) -> Query[Unit]:
        """Return the state of the node's RKE2 unit, with its start time in UTC."""
        request = units.build_systemctl_show(
            self.cluster, node.name, units.SERVICE_PROPERTIES, units.get_rke2_unit_name(node)
        )
        return units.read_unit((yield replace(request, command=f"TZ=UTC {request.command}")))

    @query
    def binary_version(self, node: Node) -> Query[str]:
        """Return the version of the binary on disk."""
        request = self.command_on(node.name, f"sudo -n {RKE2} --version")
        return parse_stdout(require_success((yield request)), parse_rke2_version)

    @query
    def process_version(self, node: Node) -> Query[str]:
        """Return the version of the running process, even if its binary has been replaced."""
        pid = f"$(systemctl show --value -p MainPID {units.get_rke2_unit_name(node)})"
        result = yield self.command_on(node.name, f"pid={pid}; sudo -n /proc/$pid/exe --version")
        return parse_stdout(require_success(result), parse_rke2_version)

    @query
    def manifests(self, node: Node) -> Query[dict[str, Manifest]]:
        """Return the manifests of the static pods by component."""
        command = f"""sudo -n grep -rHE '^[ -]*"?(uid|image)"?:' {MANIFESTS}"""
        result = yield self.command_on(node.name, command)
        output = require_executed(result)
        if output.rc == 1 or (output.rc == 2 and "No such file" in output.stderr_text):
            return {}
        return parse_manifests(require_success(output).text)

    @query
    def pods(self, node: Node | None) -> Query[tuple[Pod, ...]]:
        """Return the pods that are bound to the node, or with None those that are not scheduled."""
        selector = f"spec.nodeName={node.name}" if node else "status.phase=Pending"
        request = objects.build_list_request(self.cluster, "/api/v1/pods", field_selector=selector)
        pods = objects.parse_response((yield request), parse_selected_pods)
        return pods.on_node(node.name if node else "")

    @query
    def readyz(self, node: Node) -> Query[Readyz]:
        """Return the response of the node's own API server to `/readyz`."""
        return self._query_local_api(node, "/readyz")

    @query
    def secret_status(self, node: Node) -> Query[Readyz]:
        """Read a Secret through the node's own API server. Its content is discarded on the node."""
        return self._query_local_api(node, f"{_SECRET_PATH} -o /dev/null")

    @query
    def api_version(self, node: Node) -> Query[str | Readyz]:
        """Return the version of the node's own API server, or else its response."""
        response: Readyz = yield self._query_local_api(node, "/version")
        try:
            return as_json(_ApiVersion)(response.body).git_version
        except ParseError:
            return response

    def _query_local_api(self, node: Node, path: str) -> Query[Readyz]:
        """Send a GET request to the API server on the node, from the node itself."""
        request = build_local_readyz_command(self.cluster, node.name)
        request = replace(request, command=request.command.removesuffix("/readyz") + path)
        output = require_executed((yield request))
        if output.rc in _CURL_ERRORS:
            return Readyz("127.0.0.1", None, refusal=f"connection {_CURL_ERRORS[output.rc]}")
        if output.rc != 0:
            raise unexpected_result_error(output, "curl cannot query the local API")
        return parse_stdout(output, parse_readyz)


def parse_rke2_version(text: str) -> str:
    """Parse the output of `rke2 --version`."""
    if not (match := re.search(r"(?m)^\S+ version (v[\w.+-]{1,60})(?!\S)", text)):
        raise ParseError("no version of RKE2")
    return match[1]


def parse_manifests(text: str) -> dict[str, Manifest]:
    """Parse the `uid` and `image` lines that grep found in the manifests of the static pods."""
    fields: dict[str, dict[str, str]] = {}
    for component, key, value in _MANIFEST_LINE.findall(text):
        fields.setdefault(component, {}).setdefault(key, value)
    return {component: Manifest(**values) for component, values in fields.items()}


def parse_start_time(text: str) -> datetime:
    """Parse a timestamp of systemd, such as `Tue 2026-08-04 21:03:11 UTC`."""
    try:
        return datetime.strptime(text[4:], "%Y-%m-%d %H:%M:%S UTC").replace(tzinfo=UTC)
    except ValueError:
        raise ParseError("not a time in UTC") from None
