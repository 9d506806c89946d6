"""Describes machines without a lab, and applies the rules of `preflight` to them."""

import base64
import hashlib
import json
import re
from contextlib import nullcontext
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from textwrap import indent
from unittest.mock import patch

from rke2_acceptance.cluster.inventory.cluster import Node, Role
from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, HttpResponse
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.setting_values import parse_token
from rke2_acceptance.components.nodes.start_rules.host import Host
from rke2_acceptance.components.nodes.start_rules.host_facts import HostFacts
from rke2_acceptance.components.nodes.startup import UnitSettings
from rke2_acceptance.components.nodes.unit_file import Service
from rke2_acceptance.operations.discovery.discover import build_seed
from rke2_acceptance.operations.preflight.check import Preflight
from rke2_acceptance.operations.preflight.machines import (
    Machine,
    PreflightRequest,
    apply_settings,
    parse_or_refuse,
)
from rke2_acceptance.procedures.rolls.version import Rke2Version
from selftests.components.nodes.stock_hosts import addresses

CONFIG = "/etc/rancher/rke2/config.yaml"
PASSWORD = "a-shared-join-secret"
TOKEN = f"token: {PASSWORD}\n"
JOIN = f"server: https://192.0.2.1:9345\n{TOKEN}"
REFUSED = (7, "", "curl: (7) Failed to connect")
_UNITS = ("rke2-server", "rke2-agent", "firewalld", "NetworkManager", "nm-cloud-setup")


def make_certificate(content):
    """Return a PEM block around the bytes. The rules only hash it."""
    text = base64.b64encode(content).decode()
    return f"-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n"


def make_long_token(certificate):
    return f"K10{hashlib.sha256(certificate.encode()).hexdigest()}::server:{PASSWORD}"


CA = make_certificate(b"the cluster's CA")
OTHER_CA = make_certificate(b"the CA of an older cluster")


MANIFEST = "/var/lib/rancher/rke2/server/manifests/network.yaml"


def make_chart_config(cni, values):
    """Return the manifest of a HelmChartConfig with these values."""
    return (
        "apiVersion: helm.cattle.io/v1\nkind: HelmChartConfig\n"
        f"metadata:\n  name: rke2-{cni}\n  namespace: kube-system\n"
        f"spec:\n  valuesContent: |-\n{indent(values, '    ')}\n"
    )


def list_manifests(*paths):
    """Return the facts of a server whose manifests at these paths have a HelmChartConfig."""
    return {"chart-configs": "\n".join(f"{path}:HelmChartConfig" for path in paths)}


def answer(body, status=200):
    """Return what curl gives for a response."""
    return 0, f"{body}\n{status}", ""


def _format_unit(name, states):
    state = states.get(name)
    active = ("active", "running") if state == "running" else ("inactive", "dead")
    return (
        f"Id={name}.service\nLoadState={'loaded' if state else 'not-found'}\n"
        f"ActiveState={active[0]}\nSubState={active[1]}\n"
        f"UnitFileState={'enabled' if state in {'enabled', 'running'} else 'disabled'}"
    )


def describe(name, config=None, *, state="installed", version="v1.36.3+rke2r1", **changes):
    """Return a sound machine. `server-1` has 192.0.2.1, and `agent-1` has 192.0.2.101.

    The changes are `interfaces`, `units`, `facts`, `host_name`, `has_ipv6` and any fields of
    `Machine`.
    """
    is_server = name.startswith("server")
    node = Node(name, name, Role.CONTROL_PLANE if is_server else Role.WORKER)
    address = f"192.0.2.{int(name[-1]) + (0 if is_server else 100)}"
    units = {"rke2-server" if is_server else "rke2-agent": state, **changes.pop("units", {})}
    interfaces = changes.pop("interfaces", {"eth0": f"{address}/24"})
    has_ipv6 = changes.pop("has_ipv6", False)
    default_routes = json.dumps([{"dst": "default", "dev": "eth0"}])
    if has_ipv6:
        interfaces = interfaces | {"eth0": f"{interfaces['eth0']} 2001:db8::1/64"}
    outputs = {
        "units": "\n\n".join(_format_unit(unit, units) for unit in _UNITS),
        "addresses": addresses(**interfaces),
        "ipv4-routes": default_routes,
        "ipv6-routes": default_routes if has_ipv6 else "[]",
        "memory": "MemTotal: 8000000 kB",
        "cpus": "4",
        "charts": "",
        "chart-configs": "",
        **changes.pop("facts", {}),
    }
    facts = HostFacts({key: (0, text) for key, text in outputs.items()})
    files = [] if config is None else [PrivateFile(CONFIG, config.encode())]
    startup, errors = parse_or_refuse(node, UnitSettings(Service()), files)
    settings = startup.values if files and not errors else None
    node = apply_settings(node, startup.values)
    host = Host(node, facts, settings, version=version and Rke2Version.parse(version))
    identity = {"name": changes.pop("host_name", name), "id": name, "bash": "bash", "curl": "curl"}
    tokens = {
        key: startup.values[key][-1].digest
        for key in ("token", "agent-token")
        if key in startup.values
    }
    machine = Machine(host, startup, errors=errors, identity=identity, tokens=tokens)
    if is_server and state == "running":
        stored = {"token": parse_token(make_long_token(CA))}
        machine = replace(machine, stored_tokens=stored, authority=PrivateFile("", CA.encode()))
    return replace(machine, **changes)


class _Client:
    """Answers each command by the first pattern that it matches, and the API from `objects`."""

    def __init__(self, replies, objects, files, paths):
        self.requests = []
        self._replies = replies
        self._objects = objects
        self._files = files
        self.refresh = paths and paths.refresh

    def send(self, requests):
        self.requests += requests
        return {request: self._answer(request) for request in requests}

    def extend(self, _cluster):
        """Accept the route to the API, which this client does not need."""

    def _answer(self, request):
        now = datetime.now(UTC)
        if isinstance(request, HostCommand) and request.secret:
            paths = re.search("for path in (.*?);", request.command)[1].split()
            files = self._files
            parts = (f"\0file {p}\0{files[p]}" if p in files else f"\0none {p}\0" for p in paths)
            return CommandResult(request, 0, "".join(parts).encode(), b"", now, 0)
        if isinstance(request, HostCommand):
            replies = (row for key, row in self._replies.items() if re.search(key, request.command))
            status, stdout, stderr = next(replies, (0, "", ""))
            return CommandResult(request, status, stdout.encode(), stderr.encode(), now, 0)
        name = request.path.rpartition("/")[2]
        found = self._objects.get(name)
        body = found or {"kind": "Status", "reason": "NotFound", "details": {"name": name}}
        return HttpResponse(request, 200 if found else 404, json.dumps(body).encode(), now, 0)


@dataclass(frozen=True)
class Outcome:
    findings: list
    unchecked: dict
    requests: list
    facts: dict

    @property
    def summary(self):
        """Return the level, the code and the host of each finding."""
        return [
            f"{finding.level} {finding.code.removeprefix('preflight.')} {finding.where}".strip()
            for finding in self.findings
        ]

    @property
    def urls(self):
        """Return the URLs that curl was given."""
        commands = (getattr(request, "command", "") for request in self.requests)
        return [command.split()[-1].strip("'") for command in commands if "curl " in command]


def judge(*machines, replies=None, objects=None, files=None, paths=None, inventory=None):
    """Apply the rules. Hosts have an image archive, and `server` answers if a server runs.

    The paths are tested only if `paths` is the client that runs the commands of that test.
    `inventory` is a cluster whose nodes are replaced by the machines.
    """
    cluster = replace(
        inventory or build_seed("test", None),
        nodes=tuple(machine.node for machine in machines),
        discovered=False,
    )
    is_up = any(machine.host.is_running for machine in machines)
    defaults = {"/cacerts": answer(CA) if is_up else REFUSED, "agent/images": (0, "a.tar.zst", "")}
    replies = replies or {}
    replies = replies | {key: reply for key, reply in defaults.items() if key not in replies}
    client = _Client(replies, objects or {}, files or {}, paths)
    ctx = Context(cluster, client, "preflight", datetime.now(UTC), {})
    request = PreflightRequest(tuple(machine.name for machine in machines if machine.is_checked))
    without_paths = patch.object(Preflight, "_add_path_findings", lambda _, findings: findings)
    with nullcontext() if paths else without_paths:
        findings = Preflight(ctx, request, {machine.name: machine for machine in machines}).run()
    return Outcome(findings, ctx.facts.get("left_out", {}), client.requests, ctx.facts)
