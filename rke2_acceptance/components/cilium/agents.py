"""Cilium's agents: the nodes that need one, commands inside them, and their restart."""

import shlex
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, name_causes
from rke2_acceptance.cluster.queries.results import ParseError, excerpt
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.pods.system_components import CILIUM_AGENT, SYSTEM_NAMESPACE
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.kube.nodes import NodeList
lazy from rke2_acceptance.cluster.queries.kube.pod_exec import ExecTarget, read_exec_output
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod
lazy from rke2_acceptance.cluster.queries.query import Query, Uncached
lazy from rke2_acceptance.cluster.queries.requests import KubeExec, NoResponse

AGENT_LOGS: Final = "kubectl -n kube-system logs -l k8s-app=cilium --tail=200"
OPERATOR_LOGS: Final = "kubectl -n kube-system logs -l io.cilium/app=operator --tail=200"
SHOW_CILIUM_CONFIG: Final = "kubectl -n kube-system get cm cilium-config -o yaml"
SHOW_POLICY_SETTINGS: Final = (
    f"{SHOW_CILIUM_CONFIG} | grep -E 'enable-policy:|policy-audit|networkpolicy'"
)
AGENT_CAUSES: Final = (Cause.CILIUM_AGENT.on(), "E.3 {node}")
AGENT_CONTAINER: Final = "cilium-agent"
OPERATOR: Final = "deployment/cilium-operator"
_MAX_NAME_LENGTH: Final = 253


@dataclass(frozen=True, slots=True)
class Agent:
    """The pod of a Cilium agent, and its node."""

    node: str
    pod: str
    namespace: str = SYSTEM_NAMESPACE

    @property
    def logs_command(self) -> str:
        """Return the command that shows the agent's log."""
        return (
            f"kubectl -n {quote_name(self.namespace)} logs {quote_name(self.pod)} -c cilium-agent"
        )

    def build_request(self, cluster: Cluster, argv: Sequence[str]) -> KubeExec:
        """Return the request that runs a command in the agent's container."""
        target = ExecTarget(self.namespace, self.pod, AGENT_CONTAINER)
        return target.build_request(*argv, timeout=cluster.limits.kubectl)


def quote_name(name: str) -> str:
    """Return a name from the API as one printable word of a command."""
    return shlex.quote(sanitize(name, _MAX_NAME_LENGTH))


def list_joined_nodes(registered: NodeList, cluster: Cluster) -> list[Node]:
    """Return the inventory's nodes that have registered with the API server so far."""
    return [node for node in cluster.nodes if node.name in registered.names]


def list_running_agents(pods: Iterable[Pod]) -> list[Agent]:
    """Return the agents in kube-system that are running and are not being deleted."""
    return [
        Agent(sanitize(pod.node, _MAX_NAME_LENGTH), pod.name)
        for pod in pods
        if pod.namespace == SYSTEM_NAMESPACE and CILIUM_AGENT.label in pod.labels
        if pod.phase == "Running" and not pod.deleting
    ]


def query_agent_output[T](
    cluster: Cluster,
    agent: Agent,
    argv: Sequence[str],
    parse: Callable[[str], T],
    *,
    statuses: Collection[int] = (0,),
) -> Query[T]:
    """Run a command in the agent, and parse its output if it exits with one of these statuses.

    The command must only read, because it is repeated once if its connection closes.
    """
    request = agent.build_request(cluster, argv)
    result = yield request
    if isinstance(result, NoResponse) and result.seconds < cluster.limits.connect:
        result = yield Uncached(request)
    with name_causes(*(cause.format(node=agent.node) for cause in AGENT_CAUSES)):
        output = read_exec_output(result)
    problem, details = f"exited with status {output.rc}", [excerpt(output.stderr or output.stdout)]
    if output.rc in statuses:
        try:
            return parse(output.stdout)
        except ParseError as error:
            problem = "printed output that cannot be parsed"
            details = [str(error), f"output: {excerpt(output.stdout)}"]
    message, hint = f"`{argv[0]}` in its Cilium agent {problem}", Diagnose(agent.logs_command)
    raise InconclusiveError(Finding(message, where=agent.node, details=details, hint=hint))


def list_restart_steps(
    namespace: str = SYSTEM_NAMESPACE, workload: str = "daemonset/cilium"
) -> tuple[Fix, ...]:
    """Return the commands that restart the agents, or another workload, and wait for that."""
    return tuple(
        Fix(
            f"kubectl -n {quote_name(namespace)} rollout {verb} {workload}",
            Effect.STOPS,
            Effect.REPLACES_PODS,
        )
        for verb in ("restart", "status")
    )
