"""Runs the test of paths against any function that answers commands."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from functools import cache
from ipaddress import ip_address

from rke2_acceptance.cluster.inventory.cluster import Node, Role
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.requests import CommandResult, NoResponse
from rke2_acceptance.common.workstation.examples import EXAMPLES_DIR
from rke2_acceptance.operations.preflight.path_plan import PathHost
from rke2_acceptance.operations.preflight.paths import check_paths
from rke2_acceptance.operations.preflight.pod_network import describe_pod_network

NOW = datetime(2026, 1, 1, tzinfo=UTC)


class CommandClient:
    """A client without a cache. `run(host, command)` returns a status and stdout, or None."""

    def __init__(self, run, *, is_parallel=False):
        self.rounds = []
        self._run = run
        self._is_parallel = is_parallel

    def refresh(self, requests):
        self.rounds.append(requests)
        if not self._is_parallel:
            return {request: self._answer(request) for request in requests}
        with ThreadPoolExecutor() as pool:
            return dict(zip(requests, pool.map(self._answer, requests), strict=True))

    def _answer(self, request):
        answer = self._run(request.host, request.command)
        if answer is None:
            return NoResponse(request, f"{request.host} is unreachable", NOW, 0)
        status, stdout = answer
        return CommandResult(request, status, stdout.encode(), b"", NOW, 0)


def make_host(name, address, *, is_server=False, is_checked=True, **fields):
    """Return a host, which is also a server if its name starts with `server`."""
    role = Role.CONTROL_PLANE if is_server or name.startswith("server") else Role.WORKER
    node = Node(name, ip_address(address), role, **fields)
    return PathHost(node, node.address, is_checked)


def make_hosts(servers, agents):
    names = [f"server-{number + 1}" for number in range(servers)]
    names += [f"agent-{number + 1}" for number in range(agents)]
    return [make_host(name, f"192.0.2.{index + 1}") for index, name in enumerate(names)]


@cache
def load_cluster():
    return load_inventory(EXAMPLES_DIR / "hardened.yaml")


def run_check(client, hosts, cni=Cni.CANAL, *, network=None):
    context = Context(load_cluster(), client, "preflight", NOW, {})
    return check_paths(context, hosts, network or describe_pod_network(cni))
