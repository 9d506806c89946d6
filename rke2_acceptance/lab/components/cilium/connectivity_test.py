"""A simulation of `cilium connectivity test` v0.20, which also leaves its objects behind."""

import asyncio
import math
import re
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import product

from rke2_acceptance.lab.api import writes as apiwrites
from rke2_acceptance.lab.api.objects import ObjectStore, find_resource_type
from rke2_acceptance.lab.api.protocol import RequestTarget
from rke2_acceptance.lab.cluster.pod_index import is_pod_ready
from rke2_acceptance.lab.components.cilium import history
from rke2_acceptance.lab.components.cilium.cilium import iterate_cilium_pods
from rke2_acceptance.lab.components.cilium.traffic import CONNECTIVITY_TESTS, SEQUENTIAL_TESTS
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.kubectl.kubeconfig import connect_to_object_store
from rke2_acceptance.lab.tools.call import Invocation, ParsedOptions, UsageError, parse_go_flags

_MAX_CONCURRENCY = 16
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
_VALUE_OPTIONS = " ".join(
    [
        "--namespace-labels --test --test-concurrency",
        "--external-target --external-other-target --external-ip --external-other-ip",
        "--external-cidr --external-target-ca-name --external-target-ca-namespace",
        *(f"--{name}-image" for name in _IMAGE_OPTION_NAMES),
    ]
)
_HEALTH_ERROR = (
    "cilium-agent 'kube-system/{pod}': connectivity to path "
    "'{node}.health-endpoint.primary-address.icmp.status' is unhealthy: 'Connection timed out'"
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


@dataclass(slots=True)
class _Batch:
    """The tests of one namespace in one round, which have their own numbers and totals."""

    namespace: str
    tests: Sequence[str]
    test_count: int = 0
    action_count: int = 0
    skipped_scenario_count: int = 0
    failures: dict[str, list[str]] = field(default_factory=dict)


async def run_connectivity_test(call: Invocation, arguments: Sequence[str]) -> int:
    """Simulate `cilium connectivity test`, with the options that a site may need."""
    options = parse_go_flags("cilium", arguments, "--verbose --curl-insecure", _VALUE_OPTIONS)
    store = await connect_to_object_store(call, "/api/v1/namespaces/kube-system/daemonsets/cilium")
    if isinstance(store, str):
        return call.fail(f"Error: connectivity test failed: unable to determine status: {store}")
    test = _ConnectivityTestRun(call, store, options)
    try:
        await test.deploy()
        return await test.run_tests()
    except _ConnectivityTestError as error:
        return call.fail(f"Error: connectivity test failed: {error}")


class _ConnectivityTestRun:
    def __init__(self, call: Invocation, store: ObjectStore, options: ParsedOptions) -> None:
        self._call, self._store, self._faults = call, store, call.world.connectivity
        self._options = options
        concurrency = options.get("--test-concurrency") or "1"
        if not re.fullmatch(r"\d\d?", concurrency) or int(concurrency) > _MAX_CONCURRENCY:
            raise UsageError(f"cilium: the lab supports a concurrency of up to {_MAX_CONCURRENCY}")
        self._namespaces = [f"cilium-test-{n + 1}" for n in range(max(1, int(concurrency)))]
        self._verbose_output = "--verbose" in options and not (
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
        # The name and address of the pod of each deployment, by namespace.
        self._pods: dict[str, dict[str, tuple[str, str]]] = {name: {} for name in self._namespaces}

    async def deploy(self) -> None:
        """Create the test namespaces and deployments, and wait until their pods are ready."""
        print_line, nodes, options = self._print, self._nodes or [""], self._options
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
        for namespace in (*self._namespaces, "cilium-test-ccnp1", "cilium-test-ccnp2"):
            if self._store.peek("Namespace", "", namespace) is None:
                print_line(f"✨ [default] Creating namespace {namespace} for connectivity check...")
                self._create_object("Namespace", "", namespace, namespace_labels)
        curl = options.get("--curl-image") or "quay.io/cilium/alpine-curl:v1.10.0"
        mock = options.get("--json-mock-image") or "quay.io/cilium/json-mock:v1.3.9"
        for namespace, (name, node) in product(self._namespaces, node_by_deployment.items()):
            print_line(f"✨ [default] Deploying {name} deployment...")
            kind, image = ("client", curl) if name in _CLIENT_DEPLOYMENTS else ("echo", mock)
            labels, node_selector = {"name": name, "kind": kind}, {"kubernetes.io/hostname": node}
            pod = {"containers": [{"name": name, "image": image}], "nodeSelector": node_selector}
            spec = {"replicas": 1, "selector": {"matchLabels": {"name": name}}}
            spec["template"] = {"metadata": {"labels": labels}, "spec": pod}
            self._create_object("Deployment", namespace, name, labels, spec=spec)
        for namespace, name in product(self._namespaces, node_by_deployment):
            print_line(f"⌛ [default] Waiting for deployment {namespace}/{name} to become ready...")
            self._pods[namespace][name] = await self._wait_for_ready_pod(namespace, name)

    def _create_object(
        self, kind: str, namespace: str, name: str, labels: dict[str, str], **extra_fields: object
    ) -> None:
        """Create a Kubernetes object for the connectivity test, unless it already exists."""
        world, resource = self._call.world, find_resource_type(kind)
        assert resource is not None
        target = RequestTarget(resource, namespace)
        body = {"metadata": {"name": name, "labels": labels}, **extra_fields}
        response = apiwrites.handle_create_request(world, world.first_control_plane, target, body)
        if response.status not in (201, 409):
            raise _ConnectivityTestError(
                f"unable to create {kind}: {response.json_body['message']}"
            )

    async def _wait_for_ready_pod(self, namespace: str, name: str) -> tuple[str, str]:
        """Wait for a ready pod of the named deployment and return its name and address."""
        deadline = time.monotonic() + self._call.world.delays.connectivity_pod_timeout
        while time.monotonic() < deadline:
            for pod in filter(is_pod_ready, self._store.select("Pod", namespace, {"name": name})):
                return pod["metadata"]["name"], pod["status"]["podIP"]
            await asyncio.sleep(0.02)
        reason = "to become ready (last error: only 0 of 1 replicas are available)"
        raise _ConnectivityTestError(
            f"timeout reached waiting for deployment {namespace}/{name} {reason}"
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
        history.apply_faults_during_test(self._call.world)
        errors = []
        for batches in self._plan_rounds():
            for batch in batches:
                self._print(f"🏃[{batch.namespace}] Running {len(batch.tests)} tests ...")
            for index, batch in product(range(len(batches[0].tests)), batches):
                if index < len(batch.tests) and not await self._run_or_skip(batch, index):
                    return _SIGKILL_EXIT_CODE
            for batch in batches:
                self._print_report(batch)
                if batch.failures:
                    errors.append(f"[{batch.namespace}] {len(batch.failures)} tests failed")
        if errors:
            raise _ConnectivityTestError("\n".join(errors))
        return 0

    def _plan_rounds(self) -> list[list[_Batch]]:
        """Deal the tests to the namespaces, except for those that must run alone afterwards."""
        first, count = self._namespaces[0], len(self._namespaces)
        if count == 1:
            return [[_Batch(first, list(CONNECTIVITY_TESTS))]]
        tests = [name for name in CONNECTIVITY_TESTS if name not in SEQUENTIAL_TESTS]
        batches = [_Batch(name, tests[n::count]) for n, name in enumerate(self._namespaces)]
        return [batches, [_Batch(first, SEQUENTIAL_TESTS)]]

    def _is_filtered(self, test: str, scenario: str) -> bool:
        """Return whether `--test` leaves the scenario out. A pattern after `!` excludes."""
        patterns = [item for value in self._options.get_all("--test") for item in value.split(",")]
        try:
            matched = [p for p in patterns if re.search(p.removeprefix("!"), f"{test}/{scenario}")]
        except re.error as error:
            raise _ConnectivityTestError(f"test filter: {error}") from None
        if matched:
            return any(pattern.startswith("!") for pattern in matched)
        return not all(pattern.startswith("!") for pattern in patterns)

    async def _run_or_skip(self, batch: _Batch, index: int) -> bool:
        """Print a test's heading and run it unless it is skipped. Return False after a kill."""
        name = batch.tests[index]
        title = f"[{name}] [{index + 1}/{len(batch.tests)}]"
        reason = self._faults.get_skip_reason(name, is_single_node=self._is_single_node)
        if not reason and all(self._is_filtered(name, item) for item in CONNECTIVITY_TESTS[name]):
            reason = "skipped by user"
        if reason:
            self._print(f"[=] [{batch.namespace}] Skipping test {title} ({reason})")
        elif name == self._faults.killed_in_test:
            await asyncio.sleep(0)
            return False
        else:
            self._print(f"[=] [{batch.namespace}] Test {title}")
            await self._run_test(batch, name)
        return True

    async def _run_test(self, batch: _Batch, name: str) -> None:
        """Simulate one Cilium connectivity test, printing its progress and recording failure."""
        batch.test_count += 1
        for scenario in CONNECTIVITY_TESTS[name]:
            is_filtered = self._is_filtered(name, scenario)
            if is_filtered or scenario in self._faults.skipped_scenarios:
                batch.skipped_scenario_count += 1
                reason = "skipped by user" if is_filtered else "a feature is disabled"
                self._print_verbose(f"  [-] Skipping Scenario [{name}/{scenario}] ({reason})")
                continue
            self._print_verbose(f"  [-] Scenario [{name}/{scenario}]")
            for action, messages in self._perform_actions(batch, name, scenario).items():
                batch.action_count += 1
                label = f"{name}/{scenario}:{action}"
                self._print_verbose(f"  [.] Action [{label}]")
                if self._faults.retries_one_action and batch.action_count == 3:
                    self._print("  ⚠\ufe0f  Retrying exec after attempt 1/3: connection reset")
                for message in messages:
                    self._print(f"  ❌ {message}")
                if messages:
                    # The report repeats only the last message of an action.
                    batch.failures.setdefault(name, []).append(f"{label}: {messages[-1]}")
        if name == "health" and name in self._faults.failing_tests:
            self._give_up_health_test()
        if not self._verbose_output:
            self._print("." * 12)
        hangs = name == self._faults.hanging_test
        await asyncio.sleep(math.inf if hangs else self._call.world.delays.connectivity_test)

    def _give_up_health_test(self) -> None:
        """Print that the probes keep failing. The real CLI counts that test as passed too."""
        agents = iterate_cilium_pods(self._store, "cilium")
        pod = next((agent["metadata"]["name"] for agent in agents), "cilium")
        error = _HEALTH_ERROR.format(pod=pod, node=self._nodes[-1])
        self._print(f'⚠\ufe0f  cilium-health validation failed: "{error}", retrying...')
        self._print(f"🟥 cilium-health probe on 'kube-system/{pod}' failed: {error}")

    def _perform_actions(self, batch: _Batch, test: str, scenario: str) -> dict[str, list[str]]:
        """Return the failure messages of each of the scenario's actions, by its label."""
        if test in _HISTORY_CHECKS:
            return _HISTORY_CHECKS[test](self._call.world)
        actions = self._list_actions(batch.namespace, scenario)
        messages: dict[str, list[str]] = {action: [] for action in actions}
        if test in self._faults.failing_tests - {"health", *batch.failures}:
            messages[actions[0]].append(_CURL_FAILURE_MESSAGE)
        return messages

    def _list_actions(self, namespace: str, scenario: str) -> list[str]:
        """Return the label of each action that the scenario performs."""
        pods = self._pods[namespace]
        clients = [
            f"{namespace}/{pod} ({ip})" for pod, ip in (pods[name] for name in _CLIENT_DEPLOYMENTS)
        ]
        echoes = [(name, *pod) for name, pod in pods.items() if name not in _CLIENT_DEPLOYMENTS]
        domain = self._options.get("--external-target") or "one.one.one.one."
        address = self._options.get("--external-ip") or "1.1.1.1"
        targets = {
            "pod-to-pod": [f"{namespace}/{pod} ({ip}:8080)" for _, pod, ip in echoes],
            "pod-to-service": [f"{namespace}/{name} ({ip}:8080)" for name, _, ip in echoes],
            "pod-to-world": [f"{domain}-https ({domain}:443)"],
            "pod-to-cidr": [f"external-{address.replace('.', '')} ({address}:443)"],
        }
        pairs = enumerate(product(clients, targets.get(scenario, ())))
        return [f"curl-ipv4-{n}: {' -> '.join(pair)}" for n, pair in pairs] or [f"{scenario}-0"]

    def _print_report(self, batch: _Batch) -> None:
        """Print the totals of one namespace, and its failed tests."""
        tests, actions, failed = batch.test_count, batch.action_count, len(batch.failures)
        skipped = (
            f"{len(batch.tests) - tests} tests skipped, {batch.skipped_scenario_count} "
            f"scenarios skipped"
        )
        if self._faults.uses_old_report_format:
            self._print(f"\n✅ {tests}/{tests} tests successful (0 warnings)")
        elif not failed:
            self._print(
                f"\n✅ [{batch.namespace}] All {tests} tests ({actions} actions) successful, "
                f"{skipped}."
            )
        else:
            self._print(f"\n📋 Test Report [{batch.namespace}]")
            failed_actions = sum(map(len, batch.failures.values()))
            self._print(
                f"❌ {failed}/{tests} tests failed ({failed_actions}/{actions} actions), {skipped}:"
            )
            for name, lines in batch.failures.items():
                self._print(f"Test [{name}]:" + "".join(f"\n  🟥 {line}" for line in lines))

    def _print_verbose(self, text: str) -> None:
        """Print the text only if verbose output is enabled."""
        if self._verbose_output:
            self._print(text)

    def _print(self, text: str) -> None:
        """Print the text to the command's stdout and flush it."""
        self._call.print_lines(text)
        self._call.streams.flush()
