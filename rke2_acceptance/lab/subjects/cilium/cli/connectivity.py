"""`cilium connectivity test` v0.19; like the real one, it leaves behind what it makes."""

import asyncio
import math
import time
from collections.abc import Sequence
from itertools import product

from rke2_acceptance.lab.api import writes as apiwrites
from rke2_acceptance.lab.api.objects import Store, resource_named
from rke2_acceptance.lab.api.paths import Target
from rke2_acceptance.lab.cluster.census import is_ready
from rke2_acceptance.lab.subjects.cilium.cilium import pods_of
from rke2_acceptance.lab.subjects.cilium.cli.command import objects
from rke2_acceptance.lab.subjects.cilium.connectivity import SUITE
from rke2_acceptance.lab.subjects.imitation import go_flags
from rke2_acceptance.lab.subjects.nodes import taints
from rke2_acceptance.lab.tools.call import Call, Options

_SPACE = "cilium-test-1"
_CLIENTS = ("client", "client2", "client3")
_INFO = "\N{INFORMATION SOURCE}\ufe0f "
_IMAGES = ("curl", "json-mock", "dns-test-server", "echo", "test-conn-disrupt", "frr", "socat")
_CURL_FAILS = (
    'command "curl --silent --fail --show-error" failed: command terminated with exit code 28'
)
_FAILURES = {
    "no-unexpected-packet-drops": "Found unexpected packet drops",
    "check-log-errors": "Found 1 logs in kube-system/cilium matching list of errors that must be "
    "investigated",
}
_KILLED = 137


class _BrokenError(Exception):
    """It cannot go on: what it says last."""


async def run(call: Call, arguments: Sequence[str]) -> int:
    """`cilium connectivity test [--verbose] [--*-image IMAGE]`."""
    images = " ".join(f"--{name}-image" for name in _IMAGES)
    options = go_flags("cilium", arguments, "--verbose", images)
    store = await objects(call, "/api/v1/namespaces/kube-system/daemonsets/cilium")
    if isinstance(store, str):
        return call.fail(f"Error: connectivity test failed: unable to determine status: {store}")
    test = _Test(call, store, verbose="--verbose" in options)
    try:
        await test.deploy(options)
        return await test.go()
    except _BrokenError as broken:
        return call.fail(f"Error: connectivity test failed: {broken}")


class _Test:
    def __init__(self, call: Call, store: Store, *, verbose: bool) -> None:
        self._call, self._store, self._decreed = call, store, call.world.connectivity
        self._shows = verbose and not (self._decreed.silent or self._decreed.old)
        self._nodes = [
            node["metadata"]["name"]
            for node in store.each("Node")
            if not any(taint["effect"] == "NoSchedule" for taint in taints.of(node))
        ]
        self._one_node = self._decreed.one_node or len(self._nodes) == 1
        self._pods: dict[str, tuple[str, str]] = {}  # name and address, by deployment
        self._failed: dict[str, str] = {}
        self._tests = self._actions = self._left_out = 0

    async def deploy(self, options: Options) -> None:
        """Namespaces and deployments, until their pods are ready."""
        say, nodes = self._say, self._nodes or [""]
        places = dict.fromkeys((*_CLIENTS, "echo-same-node"), nodes[0])
        if self._one_node:
            say(f"{_INFO} Single-node environment detected, enabling single-node connectivity test")
        else:
            places["echo-other-node"] = nodes[-1]
        say(f"{_INFO} Monitor aggregation detected, will skip some flow validation steps")
        for space in (_SPACE, "cilium-test-ccnp1", "cilium-test-ccnp2"):
            if self._store.peek("Namespace", "", space) is None:
                say(f"✨ [default] Creating namespace {space} for connectivity check...")
                self._make("Namespace", space, {"app.kubernetes.io/name": "cilium-cli"})
        curl = options.get("--curl-image") or "quay.io/cilium/alpine-curl:v1.10.0"
        mock = options.get("--json-mock-image") or "quay.io/cilium/json-mock:v1.3.9"
        for name, node in places.items():
            say(f"✨ [default] Deploying {name} deployment...")
            kind, image = ("client", curl) if name in _CLIENTS else ("echo", mock)
            labels, there = {"name": name, "kind": kind}, {"kubernetes.io/hostname": node}
            pod = {"containers": [{"name": name, "image": image}], "nodeSelector": there}
            spec = {"replicas": 1, "selector": {"matchLabels": {"name": name}}}
            spec["template"] = {"metadata": {"labels": labels}, "spec": pod}
            self._make("Deployment", name, labels, spec=spec)
        for name in places:
            say(f"⌛ [default] Waiting for deployment {_SPACE}/{name} to become ready...")
            self._pods[name] = await self._ready(name)

    def _make(self, kind: str, name: str, labels: dict[str, str], **more: object) -> None:
        world, resource = self._call.world, resource_named(kind)
        assert resource is not None
        place = Target(resource, _SPACE if resource.namespaced else "")
        body = {"metadata": {"name": name, "labels": labels}, **more}
        answer = apiwrites.create(world, world.first_control_plane, place, body)
        if answer.status not in (201, 409):
            raise _BrokenError(f"unable to create {kind}: {answer.document['message']}")

    async def _ready(self, name: str) -> tuple[str, str]:
        until = time.monotonic() + self._call.world.pace.deployment
        while time.monotonic() < until:
            for pod in filter(is_ready, self._store.select("Pod", _SPACE, {"name": name})):
                return pod["metadata"]["name"], pod["status"]["podIP"]
            await asyncio.sleep(0.02)
        why = "to become ready (last error: only 0 of 1 replicas are available)"
        raise _BrokenError(f"timeout reached waiting for deployment {_SPACE}/{name} {why}")

    async def go(self) -> int:
        """The tests and their report; how it ends."""
        images = (pod["spec"]["containers"][0]["image"] for pod in pods_of(self._store, "cilium"))
        self._say(f"{_INFO} Skipping IPCache check\n🔭 Enabling Hubble telescope...")
        self._say(
            "⚠\ufe0f  Unable to contact Hubble Relay, disabling Hubble telescope and flow "
            'validation: rpc error: code = Unavailable desc = connection error: desc = "transport: '
            'Error while dialing: dial tcp 127.0.0.1:4245: connect: connection refused"'
        )
        self._say(f"{_INFO} Cilium version: {next(images, 'unknown').rpartition(':v')[2]}")
        self._say(f"🏃[{_SPACE}] Running {len(SUITE)} tests ...")
        for number, name in enumerate(SUITE, 1):
            title = f"[{name}] [{number}/{len(SUITE)}]"
            if why := self._decreed.why_skipped(name, one_node=self._one_node):
                self._say(f"[=] [{_SPACE}] Skipping test {title} ({why})")
            elif name == self._decreed.dies:
                await asyncio.sleep(0)
                return _KILLED
            else:
                self._say(f"[=] [{_SPACE}] Test {title}")
                await self._test(name)
        self._report()
        return 0

    async def _test(self, name: str) -> None:
        self._tests += 1
        for scenario in SUITE[name]:
            if scenario in self._decreed.without:
                self._left_out += 1
                self._show(f"  [-] Skipping Scenario [{name}/{scenario}]")
                continue
            self._show(f"  [-] Scenario [{name}/{scenario}]")
            for action in self._actions_of(scenario):
                self._actions += 1
                self._show(f"  [.] Action [{name}/{scenario}:{action}]")
                if self._decreed.hiccup and self._actions == 3:
                    self._show("  ❌ command failed, retrying (1/3): exit code 28")
                    self._show("  🟥 curl: (28) Connection timed out after 2002 milliseconds")
                if name in self._decreed.fails and name not in self._failed:
                    why = _FAILURES.get(name, _CURL_FAILS)
                    self._failed[name] = f"{name}/{scenario}:{action}: {why}"
                    self._say(f"  ❌ {why}")
        if not self._shows:
            self._say("." * 12)
        stuck = name == self._decreed.stuck
        await asyncio.sleep(math.inf if stuck else self._call.world.pace.connectivity)

    def _actions_of(self, scenario: str) -> list[str]:
        clients = [f"{_SPACE}/{pod} ({ip})" for pod, ip in (self._pods[name] for name in _CLIENTS)]
        echoes = [(name, *pod) for name, pod in self._pods.items() if name not in _CLIENTS]
        targets = {
            "pod-to-pod": [f"{_SPACE}/{pod} ({ip}:8080)" for _, pod, ip in echoes],
            "pod-to-service": [f"{_SPACE}/{name} ({ip}:8080)" for name, _, ip in echoes],
            "pod-to-world": ["one.one.one.one.-https (one.one.one.one.:443)"],
            "pod-to-cidr": ["external-1111 (1.1.1.1:443)"],
        }
        pairs = enumerate(product(clients, targets.get(scenario, ())))
        return [f"curl-ipv4-{n}: {' -> '.join(pair)}" for n, pair in pairs] or [f"{scenario}-0"]

    def _report(self) -> None:
        tests, actions, failed = self._tests, self._actions, len(self._failed)
        rest = f"{len(SUITE) - tests} tests skipped, {self._left_out} scenarios skipped"
        if self._decreed.old:
            self._say(f"\n✅ {tests}/{tests} tests successful (0 warnings)")
        elif not failed:
            self._say(f"\n✅ [{_SPACE}] All {tests} tests ({actions} actions) successful, {rest}.")
        else:
            self._say(f"\n📋 Test Report [{_SPACE}]")
            self._say(f"❌ {failed}/{tests} tests failed ({failed}/{actions} actions), {rest}:")
            for name, line in self._failed.items():
                self._say(f"Test [{name}]:\n  🟥 {line}")
            raise _BrokenError(f"[{_SPACE}] {failed} tests failed")

    def _show(self, text: str) -> None:
        if self._shows:
            self._say(text)

    def _say(self, text: str) -> None:
        self._call.say(text)
        self._call.streams.flush()
