"""Lists the requests of the network test for `--plan`, with the functions that a real run uses."""

from collections.abc import Collection

from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.components.pods.dns import get_kubernetes_service_name
from rke2_acceptance.components.pods.dns_service import DNS_PORT
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.operations.network import ownership, pods, targets
from rke2_acceptance.operations.network.busybox import DnsQuestion
from rke2_acceptance.operations.network.check import SERVICE_COUNT, query_nodes
from rke2_acceptance.operations.network.hosts import HostNetworks
from rke2_acceptance.operations.network.pods import NetworkObjects, ProbePod
from rke2_acceptance.operations.network.policies import ClusterPolicies
from rke2_acceptance.operations.network.prober import Prober
from rke2_acceptance.operations.network.probes import PATH_KINDS, Kind, Probe
lazy from rke2_acceptance.drills.sandbox.dry_run import DryRunSandbox


def plan_network_test(sandbox: DryRunSandbox, focus: Collection[str] = ()) -> None:
    """Record the test's requests in the sandbox's planner, including the removal of its objects."""
    cluster = sandbox.cluster
    planner = sandbox.planner
    observer = NetworkObjects(cluster, planner)
    run_query(planner, query_nodes(cluster, focus, ()))
    nodes = [node.name for node in cluster.nodes]
    if focus:
        nodes = [*focus, make_placeholder("peer")]
    planner.add_note(f"the pods run {pods.get_image(cluster)}; only Ready Linux nodes get one")
    HostNetworks(cluster, planner).list_without_forwarding(list(focus) or nodes)
    created = pods.create_pods(sandbox, nodes)
    ownership.remove_expired_namespaces(sandbox)
    with planner.only_if("a dead run has left its namespace, or another run's has expired"):
        sandbox.remove_placeholder_namespace("leftover")
    pods.wait_for_pods(sandbox, {})
    pods.create_services(sandbox, dict(list(created.items())[:SERVICE_COUNT]))
    observer.api_service()
    observer.dns_endpoints()
    planner.add_note("these probes are run from every node, and those that fail are repeated")
    _plan_probes(sandbox, ProbePod(nodes[0], created[nodes[0]], {}))
    with planner.only_if("a probe fails; the commands run on each blamed node and on a peer"):
        ClusterPolicies(cluster, planner).may_deny()
        destinations = {cluster.nodes[0].name: [make_placeholder("peer-pod")]}
        HostNetworks(cluster, planner).inspect(cluster.nodes[:1], destinations)
    sandbox.clean_up()


def _plan_probes(sandbox: DryRunSandbox, pod: ProbePod) -> None:
    """Record the probes of one node, with placeholders for the addresses."""
    probes = [
        *targets.list_self_tests([pod.node]),
        *(Probe(kind, pod.node, address=make_placeholder("peer-pod")) for kind in PATH_KINDS),
        Probe(Kind.SERVICE, pod.node, address=make_placeholder("service")),
        Probe(Kind.API, pod.node, address=make_placeholder("api-service"), port=targets.API_PORT),
        Probe(Kind.DNS, pod.node, address=make_placeholder("dns-pod"), port=DNS_PORT),
        Probe(Kind.RESOLVER, pod.node),
    ]
    question = DnsQuestion(f"{get_kubernetes_service_name(sandbox.cluster)}.")
    Prober(sandbox, {pod.node: pod}, question).send(probes)
