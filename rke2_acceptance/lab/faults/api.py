"""Faults in the Kubernetes API and in the kubeconfig on the bastion."""

import math
import re
from base64 import b64encode
from typing import Any

from rke2_acceptance.lab.api.protocol import ApiResponse
from rke2_acceptance.lab.api.rules import ApiFaultRule
from rke2_acceptance.lab.faults.registry import FaultError, compile_command_pattern, fault
from rke2_acceptance.lab.model.world import World

_OBJECT_REQUEST_PATTERN = "/apis?/"


def _add_api_rule(world: World, request: str, **rule_fields: Any) -> None:
    """Register a fault for the Kubernetes API requests that match the pattern."""
    world.api_rules.append(ApiFaultRule(compile_command_pattern(request), **rule_fields))


@fault("api-slow", "requests for objects (or those that match) are delayed by `seconds`")
def api_slow(world: World, seconds: float = 2.0, request: str = _OBJECT_REQUEST_PATTERN) -> None:
    """Delay matching requests, as a healthy but distant or busy server would."""
    _add_api_rule(world, request, after=float(seconds))


@fault("api-stuck", "requests that match are accepted but get no response")
def api_stuck(world: World, request: str = _OBJECT_REQUEST_PATTERN) -> None:
    """Accept matching requests and never respond."""
    _add_api_rule(world, request, after=math.inf)


@fault("api-forbids", "requests that match get a 403 response")
def api_forbids(world: World, request: str) -> None:
    """Deny matching requests as RBAC would."""
    _add_api_rule(world, request, forbids=True)


@fault("api-answers", "requests that match get a response with this status and body")
def api_fixed_response(
    world: World, request: str, status: int = 503, body: str = "", times: int = 0
) -> None:
    """Return a fixed response to matching requests. A `times` of 0 means always."""
    _add_api_rule(world, request, response=ApiResponse(status, body), times=times or None)


@fault("api-drips", "matching responses arrive one byte every `seconds`")
def api_responds_byte_by_byte(
    world: World, request: str = _OBJECT_REQUEST_PATTERN, seconds: float = 0.05
) -> None:
    """Send matching responses one byte at a time, so the connection is never idle for long."""
    _add_api_rule(world, request, drip=float(seconds))


@fault("api-cuts", "the connection closes in the middle of matching responses")
def api_drops_connection(
    world: World, request: str = _OBJECT_REQUEST_PATTERN, times: int = 0
) -> None:
    """Close the connection halfway through matching responses. A `times` of 0 means always."""
    _add_api_rule(world, request, cuts=True, times=times or None)


@fault("exec-loses-status", "programs run by the API's exec end without their status")
def exec_loses_status(world: World, request: str = "") -> None:
    """Close exec sessions after the output but before the exit status."""
    _add_api_rule(world, f"/exec\\?.*{request}", cuts=True)


@fault("list-changes-midway", "the continue token of a paginated list expires (410)")
def list_changes_midway(world: World, times: int = 0) -> None:
    """Expire continue tokens between two pages of a list. A `times` of 0 means always."""
    _add_api_rule(world, r"[?&]continue=", compacts=True, times=times or None)


@fault("ops-kubeconfig-mode", "the kubeconfig on ops01 has this mode, such as 644")
def ops_kubeconfig_mode(world: World, mode: str = "644") -> None:
    """Set the mode of the bastion's kubeconfig, by default to a world-readable one."""
    if not re.fullmatch("[0-7]{3,4}", mode):
        raise FaultError(f"`mode` is octal digits such as 644, not `{mode}`")
    if world.bastion.files.exists(_require_kubeconfig_path(world)):
        world.bastion.files.update_entry(_require_kubeconfig_path(world), mode=int(mode, 8))


@fault("ops-kubeconfig-server", "the kubeconfig on ops01 points to this URL")
def ops_kubeconfig_server(world: World, server: str = "https://127.0.0.1:6443") -> None:
    """Set the server URL in the bastion's kubeconfig, as if the runbook's `sed` was skipped."""
    _rewrite_kubeconfig(world, server=server)


@fault("ops-kubeconfig-foreign", "the kubeconfig on ops01 trusts another cluster's CA")
def ops_kubeconfig_foreign(world: World) -> None:
    """Replace the CA in the bastion's kubeconfig with that of another cluster."""
    authority = b64encode(world.pki.foreign_ca.certificate).decode()
    _rewrite_kubeconfig(world, **{"certificate-authority-data": authority})


@fault("ops-kubeconfig-expired", "the certificate in the kubeconfig on ops01 has expired")
def ops_kubeconfig_expired(world: World) -> None:
    """Put an expired certificate into the bastion's kubeconfig. The one on cp01 stays valid."""
    admin = world.pki.issue_admin_certificate(expired=True)
    fields = {"client-certificate-data": admin.certificate, "client-key-data": admin.key}
    _rewrite_kubeconfig(world, **{key: b64encode(value).decode() for key, value in fields.items()})


@fault("ops-kubeconfig-missing", "there is no kubeconfig on ops01")
def ops_kubeconfig_missing(world: World) -> None:
    """Remove the kubeconfig from the bastion."""
    world.bastion.files.remove(_require_kubeconfig_path(world))


def _require_kubeconfig_path(world: World) -> str:
    """Return the path of the admin host's kubeconfig, or raise `FaultError` if it has none."""
    if path := world.layout.get_operations_path("kubeconfig"):
        return path
    raise FaultError("this fault needs `operations.kubeconfig`, which the inventory does not have")


def _rewrite_kubeconfig(world: World, **fields: str) -> None:
    """Replace fields in the bastion's kubeconfig, if it exists."""
    files = world.bastion.files
    if not files.exists(_require_kubeconfig_path(world)):
        # The kubeconfig is not copied to the bastion until phase E.
        return
    text = files.read(_require_kubeconfig_path(world)).decode()
    for key, value in fields.items():
        text = re.sub(rf"(?m)^( *{key}: ).*$", rf"\g<1>{value}", text)
    files.update_entry(_require_kubeconfig_path(world), content=text.encode())
