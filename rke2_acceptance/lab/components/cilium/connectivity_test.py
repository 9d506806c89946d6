"""A simulation of `cilium connectivity test` v0.19, which also leaves its objects behind."""

import asyncio
import math
import time
from collections.abc import Sequence
from itertools import product

from rke2_acceptance.lab.api import writes as apiwrites
from rke2_acceptance.lab.api.objects import ObjectStore, find_resource_type
from rke2_acceptance.lab.api.protocol import RequestTarget
from rke2_acceptance.lab.cluster.pod_index import is_pod_ready
from rke2_acceptance.lab.components.cilium import history
from rke2_acceptance.lab.components.cilium.cilium import iterate_cilium_pods
from rke2_acceptance.lab.components.cilium.traffic import CONNECTIVITY_TESTS
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.kubectl.kubeconfig import connect_to_object_store
from rke2_acceptance.lab.tools.call import Invocation, ParsedOptions, parse_go_flags

_TEST_NAMESPACE = "cilium-test-1"
_CLIENT_DEPLOYMENTS = ("client", "client2", "client3")
_INFO_ICON = "\N{INFORMATION SOURCE}\ufe0f "
_IMAGE_OPTION_NAMES = (
    "curl",
    "json-mock",
    "dns-test-server",
    "echo",
    "test-conn-disrupt",
    "frr",
    "socat",
)
_CURL_FAILURE_MESSAGE = (
    'command "curl --silent --fail --show-error" failed: command terminated with exit code 28'
)
_HISTORY_CHECKS = {
    "no-unexpected-packet-drops": history.check_drop_counters,
    "check-log-errors": history.check_logs_and_restarts,
}
_SIGKILL_EXIT_CODE = 137


class _ConnectivityTestError(Exception):
    """The connectivity test cannot continue. The message is its last line of output."""


async def run_connectivity_test(call: Invocation, arguments: Sequence[str]) -> int:
    """Simulate `cilium connectivity test [--verbose] [--namespace-labels …] [--*-image …]`."""
    images = " ".join(f"--{name}-image" for name in _IMAGE_OPTION_NAMES)
    options = parse_go_flags("cilium", arguments, "--verbose", f"--namespace-labels {images}")
    store = await connect_to_object_store(call, "/api/v1/namespaces/kube-system/daemonsets/cilium")
    if isinstance(store, str):
        return call.fail(f"Error: connectivity test failed: unable to determine status: {store}")
    test = _ConnectivityTestRun(call, store, verbose="--verbose" in options)
    try:
        await test.deploy(options)
        return await test.run_tests()
    except _ConnectivityTestError as error:
        return call.fail(f"Error: connectivity test failed: {error}")


class _ConnectivityTestRun:
    def __init__(self, call: Invocation, store: ObjectStore, *, verbose: bool) -> None:
        self._call, self._store, self._faults = call, store, call.world.connectivity
        self._verbose_output = verbose and not (
            self._faults.ignores_verbose or self._faults.uses_old_report_format
        )
        self._nodes = [
            node["metadata"]["name"]
            for node in store.iterate("Node")
            if not any(
                taint["effect"] in taints.BLOCKING_EFFECTS for taint in taints.get_taints(node)
            )
        ]
        self._is_single_node = self._faults.is_single_node or len(self._nodes) == 1
        # The name and address of the pod of each deployment.
        self._pods: dict[str, tuple[str, str]] = {}
        self._failures: dict[str, list[str]] = {}
        self._test_count = self._action_count = self._skipped_scenario_count = 0

    async def deploy(self, options: ParsedOptions) -> None:
        """Create the test namespaces and deployments, and wait until their pods are ready."""
        print_line, nodes = self._print, self._nodes or [""]
        node_by_deployment = dict.fromkeys((*_CLIENT_DEPLOYMENTS, "echo-same-node"), nodes[0])
        if self._is_single_node:
            print_line(
                f"{_INFO_ICON} Single-node environment detected, enabling single-node "
                f"connectivity test"
            )
        else:
            node_by_deployment["echo-other-node"] = nodes[-1]
        print_line(
            f"{_INFO_ICON} Monitor aggregation detected, will skip some flow validation steps"
        )
        pairs = f"app.kubernetes.io/name=cilium-cli,{options.get('--namespace-labels') or ''}"
        namespace_labels = dict(pair.partition("=")[::2] for pair in pairs.split(",") if pair)
        for namespace in (_TEST_NAMESPACE, "cilium-test-ccnp1", "cilium-test-ccnp2"):
            if self._store.peek("Namespace", "", namespace) is None:
                print_line(f"✨ [default] Creating namespace {namespace} for connectivity check...")
                self._create_object("Namespace", namespace, namespace_labels)
        curl = options.get("--curl-image") or "quay.io/cilium/alpine-curl:v1.10.0"
        mock = options.get("--json-mock-image") or "quay.io/cilium/json-mock:v1.3.9"
        for name, node in node_by_deployment.items():
            print_line(f"✨ [default] Deploying {name} deployment...")
            kind, image = ("client", curl) if name in _CLIENT_DEPLOYMENTS else ("echo", mock)
            labels, node_selector = {"name": name, "kind": kind}, {"kubernetes.io/hostname": node}
            pod = {"containers": [{"name": name, "image": image}], "nodeSelector": node_selector}
            spec = {"replicas": 1, "selector": {"matchLabels": {"name": name}}}
            spec["template"] = {"metadata": {"labels": labels}, "spec": pod}
            self._create_object("Deployment", name, labels, spec=spec)
        for name in node_by_deployment:
            print_line(
                f"⌛ [default] Waiting for deployment {_TEST_NAMESPACE}/{name} to become ready..."
            )
            self._pods[name] = await self._wait_for_ready_pod(name)

    def _create_object(
        self, kind: str, name: str, labels: dict[str, str], **extra_fields: object
    ) -> None:
        """Create a Kubernetes object for the connectivity test, unless it already exists."""
        world, resource = self._call.world, find_resource_type(kind)
        assert resource is not None
        target = RequestTarget(resource, _TEST_NAMESPACE if resource.namespaced else "")
        body = {"metadata": {"name": name, "labels": labels}, **extra_fields}
        response = apiwrites.handle_create_request(world, world.first_control_plane, target, body)
        if response.status not in (201, 409):
            raise _ConnectivityTestError(
                f"unable to create {kind}: {response.json_body['message']}"
            )

    async def _wait_for_ready_pod(self, name: str) -> tuple[str, str]:
        """Wait for a ready pod of the named deployment and return its name and address."""
        deadline = time.monotonic() + self._call.world.delays.connectivity_pod_timeout
        while time.monotonic() < deadline:
            for pod in filter(
                is_pod_ready, self._store.select("Pod", _TEST_NAMESPACE, {"name": name})
            ):
                return pod["metadata"]["name"], pod["status"]["podIP"]
            await asyncio.sleep(0.02)
        reason = "to become ready (last error: only 0 of 1 replicas are available)"
        raise _ConnectivityTestError(
            f"timeout reached waiting for deployment {_TEST_NAMESPACE}/{name} {reason}"
        )

    async def run_tests(self) -> int:
        """Run the tests, print the report and return the exit status."""
        images = (
            pod["spec"]["containers"][0]["image"]
            for pod in iterate_cilium_pods(self._store, "cilium")
        )
        self._print(f"{_INFO_ICON} Skipping IPCache check\n🔭 Enabling Hubble telescope...")
        self._print(
            "⚠\ufe0f  Unable to contact Hubble Relay, disabling Hubble telescope and flow "
            'validation: rpc error: code = Unavailable desc = connection error: desc = "transport: '
            'Error while dialing: dial tcp 127.0.0.1:4245: connect: connection refused"'
        )
        self._print(f"{_INFO_ICON} Cilium version: {next(images, 'unknown').rpartition(':v')[2]}")
        self._print(f"🏃[{_TEST_NAMESPACE}] Running {len(CONNECTIVITY_TESTS)} tests ...")
        history.apply_faults_during_test(self._call.world)
        for number, name in enumerate(CONNECTIVITY_TESTS, 1):
            title = f"[{name}] [{number}/{len(CONNECTIVITY_TESTS)}]"
            if reason := self._faults.get_skip_reason(name, is_single_node=self._is_single_node):
                self._print(f"[=] [{_TEST_NAMESPACE}] Skipping test {title} ({reason})")
            elif name == self._faults.killed_in_test:
                await asyncio.sleep(0)
                return _SIGKILL_EXIT_CODE
            else:
                self._print(f"[=] [{_TEST_NAMESPACE}] Test {title}")
                await self._run_test(name)
        self._print_report()
        return 0

    async def _run_test(self, name: str) -> None:
        """Simulate one Cilium connectivity test, printing its progress and recording failure."""
        self._test_count += 1
        for scenario in CONNECTIVITY_TESTS[name]:
            if scenario in self._faults.skipped_scenarios:
                self._skipped_scenario_count += 1
                self._print_verbose(f"  [-] Skipping Scenario [{name}/{scenario}]")
                continue
            self._print_verbose(f"  [-] Scenario [{name}/{scenario}]")
            for action, messages in self._perform_actions(name, scenario).items():
                self._action_count += 1
                label = f"{name}/{scenario}:{action}"
                self._print_verbose(f"  [.] Action [{label}]")
                if self._faults.retries_one_action and self._action_count == 3:
                    self._print_verbose("  ❌ command failed, retrying (1/3): exit code 28")
                    self._print_verbose(
                        "  🟥 curl: (28) Connection timed out after 2002 milliseconds"
                    )
                for message in messages:
                    self._print(f"  ❌ {message}")
                if messages:
                    # The report repeats only the last message of an action.
                    self._failures.setdefault(name, []).append(f"{label}: {messages[-1]}")
        if not self._verbose_output:
            self._print("." * 12)
        hangs = name == self._faults.hanging_test
        await asyncio.sleep(math.inf if hangs else self._call.world.delays.connectivity_test)

    def _perform_actions(self, test: str, scenario: str) -> dict[str, list[str]]:
        """Return the failure messages of each of the scenario's actions, by its label."""
        if test in _HISTORY_CHECKS:
            return _HISTORY_CHECKS[test](self._call.world)
        actions = self._list_actions(scenario)
        messages: dict[str, list[str]] = {action: [] for action in actions}
        if test in self._faults.failing_tests and test not in self._failures:
            messages[actions[0]].append(_CURL_FAILURE_MESSAGE)
        return messages

    def _list_actions(self, scenario: str) -> list[str]:
        """Return the label of each action that the scenario performs."""
        clients = [
            f"{_TEST_NAMESPACE}/{pod} ({ip})"
            for pod, ip in (self._pods[name] for name in _CLIENT_DEPLOYMENTS)
        ]
        echoes = [
            (name, *pod) for name, pod in self._pods.items() if name not in _CLIENT_DEPLOYMENTS
        ]
        targets = {
            "pod-to-pod": [f"{_TEST_NAMESPACE}/{pod} ({ip}:8080)" for _, pod, ip in echoes],
            "pod-to-service": [f"{_TEST_NAMESPACE}/{name} ({ip}:8080)" for name, _, ip in echoes],
            "pod-to-world": ["one.one.one.one.-https (one.one.one.one.:443)"],
            "pod-to-cidr": ["external-1111 (1.1.1.1:443)"],
        }
        pairs = enumerate(product(clients, targets.get(scenario, ())))
        return [f"curl-ipv4-{n}: {' -> '.join(pair)}" for n, pair in pairs] or [f"{scenario}-0"]

    def _print_report(self) -> None:
        """Print the summary of the connectivity tests, and raise an error if any failed."""
        tests, actions, failed = self._test_count, self._action_count, len(self._failures)
        skipped = (
            f"{len(CONNECTIVITY_TESTS) - tests} tests skipped, {self._skipped_scenario_count} "
            f"scenarios skipped"
        )
        if self._faults.uses_old_report_format:
            self._print(f"\n✅ {tests}/{tests} tests successful (0 warnings)")
        elif not failed:
            self._print(
                f"\n✅ [{_TEST_NAMESPACE}] All {tests} tests ({actions} actions) successful, "
                f"{skipped}."
            )
        else:
            self._print(f"\n📋 Test Report [{_TEST_NAMESPACE}]")
            failed_actions = sum(map(len, self._failures.values()))
            self._print(
                f"❌ {failed}/{tests} tests failed ({failed_actions}/{actions} actions), {skipped}:"
            )
            for name, lines in self._failures.items():
                self._print(f"Test [{name}]:" + "".join(f"\n  🟥 {line}" for line in lines))
            raise _ConnectivityTestError(f"[{_TEST_NAMESPACE}] {failed} tests failed")

    def _print_verbose(self, text: str) -> None:
        """Print the text only if verbose output is enabled."""
        if self._verbose_output:
            self._print(text)

    def _print(self, text: str) -> None:
        """Print the text to the command's stdout and flush it."""
        self._call.print_lines(text)
        self._call.streams.flush()
