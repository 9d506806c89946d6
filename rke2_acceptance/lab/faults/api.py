"""Faults of the Kubernetes API as clients meet it, and of the kubeconfig they meet it with."""

import math
import re
from base64 import b64encode
from typing import Any

from rke2_acceptance.lab.api.responses import ApiResponse
from rke2_acceptance.lab.api.rules import ApiFaultRule
from rke2_acceptance.lab.faults.registry import FaultError, compile_command_pattern, fault
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.world import World

_OBJECT_REQUEST_PATTERN = "/apis?/"
_BASTION_KUBECONFIG_PATH = f"{layout.SSH_USER_HOME}/secrets/rke2-admin-kubeconfig"


def _add_api_rule(world: World, request: str, **rule_fields: Any) -> None:
    world.api_rules.append(ApiFaultRule(compile_command_pattern(request), **rule_fields))


@fault("api-slow", "requests for objects (or those that match) take so many seconds more")
def api_slow(world: World, seconds: float = 2.0, request: str = _OBJECT_REQUEST_PATTERN) -> None:
    """Healthy, but far away or busy."""
    _add_api_rule(world, request, after=float(seconds))


@fault("api-stuck", "requests that match are taken and never answered")
def api_stuck(world: World, request: str = _OBJECT_REQUEST_PATTERN) -> None:
    """Silence after the connection is made."""
    _add_api_rule(world, request, after=math.inf)


@fault("api-forbids", "requests that match are answered 403")
def api_forbids(world: World, request: str) -> None:
    """RBAC says no."""
    _add_api_rule(world, request, forbids=True)


@fault("api-answers", "requests that match are answered with this status and body")
def api_fixed_response(
    world: World, request: str, status: int = 503, body: str = "", times: int = 0
) -> None:
    """Whatever the model says; `times` 0 is always."""
    _add_api_rule(world, request, response=ApiResponse(status, body), times=times or None)


@fault("api-drips", "answers that match come byte by byte, so many seconds apart")
def api_responds_byte_by_byte(
    world: World, request: str = _OBJECT_REQUEST_PATTERN, seconds: float = 0.05
) -> None:
    """Never silent for long, and never done."""
    _add_api_rule(world, request, drip=float(seconds))


@fault("api-cuts", "the connection ends in the middle of answers that match")
def api_drops_connection(
    world: World, request: str = _OBJECT_REQUEST_PATTERN, times: int = 0
) -> None:
    """Half an answer; `times` 0 is always."""
    _add_api_rule(world, request, cuts=True, times=times or None)


@fault("exec-loses-status", "programs run by the API's exec end without their status")
def exec_loses_status(world: World, request: str = "") -> None:
    """The output came, how it ended did not."""
    _add_api_rule(world, f"/exec\\?.*{request}", cuts=True)


@fault("list-changes-midway", "a list that is read page by page cannot be gone on with: 410")
def list_changes_midway(world: World, times: int = 0) -> None:
    """Compacted between two pages; `times` 0 is always."""
    _add_api_rule(world, r"[?&]continue=", compacts=True, times=times or None)


@fault("ops-kubeconfig-mode", "the kubeconfig on ops01 has this mode, such as 644")
def ops_kubeconfig_mode(world: World, mode: str = "644") -> None:
    """Others may read it."""
    if not re.fullmatch("[0-7]{3,4}", mode):
        raise FaultError(f"`mode` is octal digits such as 644, not `{mode}`")
    if world.bastion.files.exists(_BASTION_KUBECONFIG_PATH):
        world.bastion.files.update_entry(_BASTION_KUBECONFIG_PATH, mode=int(mode, 8))


@fault("ops-kubeconfig-server", "the kubeconfig on ops01 leads to this URL")
def ops_kubeconfig_server(world: World, server: str = "https://127.0.0.1:6443") -> None:
    """The `sed` of the runbook was forgotten."""
    _rewrite_kubeconfig(world, server=server)


@fault("ops-kubeconfig-foreign", "the kubeconfig on ops01 trusts another cluster's CA")
def ops_kubeconfig_foreign(world: World) -> None:
    """Brought over from somewhere else."""
    authority = b64encode(world.pki.foreign_ca.certificate).decode()
    _rewrite_kubeconfig(world, **{"certificate-authority-data": authority})


@fault("ops-kubeconfig-expired", "the certificate in the kubeconfig on ops01 is out of date")
def ops_kubeconfig_expired(world: World) -> None:
    """cp01 has a new one."""
    admin = world.pki.issue_admin_certificate(expired=True)
    fields = {"client-certificate-data": admin.certificate, "client-key-data": admin.key}
    _rewrite_kubeconfig(world, **{key: b64encode(value).decode() for key, value in fields.items()})


@fault("ops-kubeconfig-missing", "there is no kubeconfig on ops01")
def ops_kubeconfig_missing(world: World) -> None:
    """Nobody brought it over."""
    world.bastion.files.remove(_BASTION_KUBECONFIG_PATH)


def _rewrite_kubeconfig(world: World, **fields: str) -> None:
    files = world.bastion.files
    if not files.exists(_BASTION_KUBECONFIG_PATH):
        # It is brought over in phase E.
        return
    text = files.read(_BASTION_KUBECONFIG_PATH).decode()
    for key, value in fields.items():
        text = re.sub(rf"(?m)^( *{key}: ).*$", rf"\g<1>{value}", text)
    files.update_entry(_BASTION_KUBECONFIG_PATH, content=text.encode())
