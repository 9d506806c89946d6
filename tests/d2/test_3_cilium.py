"""Phase D2, full validation: Cilium and Hubble (runbook, "D2 full Cilium acceptance")."""

from typing import TYPE_CHECKING

from rke2_acceptance.api import gate, require_no_findings
from rke2_acceptance.cluster.queries.gate_warnings import require_only_warnings
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.components.cilium import connectivity
from rke2_acceptance.components.cilium import hubble as hubble_checks
from rke2_acceptance.components.cilium.connectivity import run_connectivity_test
from rke2_acceptance.components.cilium.lan import CiliumLan, check_tunnel_in_use, list_lan_warnings
from rke2_acceptance.components.cilium.status import (
    check_agent_on_every_node,
    check_cilium_status,
    summarize_cilium_status,
)
from rke2_acceptance.components.pods.rollouts import check_rollout_completes_in_time

from ..helpers import Record, join_words
from ..retries import check_softly, retry, wait_policy
from ..sentences import describe_cilium_status

if TYPE_CHECKING:
    from rke2_acceptance.api import Cluster, Sandbox, Wait
    from rke2_acceptance.cluster.queries.kube.nodes import Nodes
    from rke2_acceptance.cluster.queries.requests import StreamCommand
    from rke2_acceptance.components.cilium.hubble import Hubble
    from rke2_acceptance.components.cilium.status import CiliumStatus
    from rke2_acceptance.components.pods.rollouts import Rollouts
    from rke2_acceptance.session.run import Run


def _assert_cilium_rolled_out(rollouts: Rollouts, wait: Wait, run: Run) -> None:
    poll, policy = rollouts.cilium.polling(), wait_policy(run, within="cilium_status")
    require_no_findings(check_rollout_completes_in_time(poll, run.cluster, wait, policy))


@gate(
    "D2.status",
    claim="`cilium status` reports no errors or warnings, and an agent on every node",
    label="cilium status: no error, no warning",
)
@retry(
    within="cilium_status",
    until="`cilium status` is healthy",
    then=_assert_cilium_rolled_out,
)
def test_cilium_status_is_good_on_every_node(
    *,
    cilium_status: CiliumStatus,
    cilium_lan: CiliumLan,
    nodes: Nodes,
    cluster: Cluster,
    record: Record,
) -> None:
    """Runbook D2: `cilium status --wait` → all agents ready, Hubble Ok/Enabled.

    STOP: missing cilium-ds pod on any node.
    """
    status = cilium_status.report()
    registered = nodes.via_api()
    record("cilium status", summarize_cilium_status(status))
    record("observed", describe_cilium_status(status))
    check_softly(check_cilium_status, status, registered, cluster)
    check_softly(check_agent_on_every_node, status, cluster)
    # E.5 tested the tunnel before the workers joined.
    lan = cilium_lan.tunnel()
    record("tunnel tested from", lan.tunnel.sources)
    require_only_warnings(record, (*check_tunnel_in_use(lan), *list_lan_warnings(lan)))


@gate(
    "D2.connectivity",
    claim=(
        "the connectivity test passes: to pods on other nodes, to services, and to external hosts"
    ),
    label="Cilium's connectivity test passes",
)
def test_pods_reach_pods_services_and_the_world(
    sandbox: Sandbox, follow: StreamCommand, record: Record, run: Run
) -> None:
    """Runbook D2: `cilium connectivity test` → all tests pass, incl. cross-node pod-to-pod.

    STOP: cilium connectivity test failures.
    """
    report = run_connectivity_test(
        sandbox,
        follow,
        arguments="connectivity test --verbose --test-concurrency=4",
        within=run.cluster.limits.connectivity_test,
    )
    summary = connectivity.summarize_connectivity_test(report)
    record("connectivity test", summary)
    remarks = connectivity.describe_earlier_events(report)
    for remark in remarks:
        run.add_note(f"D2.connectivity: {remark}")
    if report.old_namespaces:
        run.add_note(
            "an earlier connectivity test left its pods behind; to remove them: "
            f"kubectl delete namespace {' '.join(report.old_namespaces)}"
        )
    require_no_findings(connectivity.check_connectivity_passed(report))
    skipped = len(report.skipped)
    record(
        "observed",
        f"`cilium connectivity test` ran {summary.get('tests run')} tests with "
        f"{summary.get('actions')} actions, and none failed. It skipped "
        f"{format_count(skipped, 'test')}." + "".join(f" {remark}." for remark in remarks),
    )


def _assert_flow_count_grows(hubble: Hubble, cluster: Cluster, wait: Wait, record: Record) -> None:
    refresh_status = hubble.status.refresh
    initial = refresh_status()
    require_no_findings(
        hubble_checks.check_flow_count_grows(initial, refresh_status, wait, cluster.limits)
    )
    record(
        "observed",
        f"hubble-relay is connected to {initial.connected} of "
        f"{format_count(len(cluster.nodes), 'node')}. It had seen {initial.seen_flows:,} flows, "
        "and then saw more.",
    )


@gate(
    "D2.hubble",
    claim="hubble-relay is connected to every node, and its flow count is increasing",
    label="hubble-relay is connected to every node",
)
@retry(
    within="cilium_status",
    until="hubble-relay is connected to every node",
    then=_assert_flow_count_grows,
)
def test_hubble_relay_hears_every_node(
    hubble: Hubble, nodes: Nodes, cluster: Cluster, record: Record
) -> None:
    """Runbook D2: `hubble status` → flows counters increasing, sane uptime.

    STOP: hubble observe empty.
    """
    status = hubble.status()
    record("hubble status", hubble_checks.summarize_hubble_status(status))
    check_softly(hubble_checks.check_relay_reaches_all_nodes, status, cluster)
    check_softly(hubble_checks.check_relay_node_count, status, nodes.via_api(), cluster)


@gate("D2.flows", claim="Hubble shows real flows with identities and verdicts")
@retry(within="cilium_status", until="Hubble shows flows")
def test_hubble_shows_real_flows(
    hubble: Hubble, nodes: Nodes, cluster: Cluster, record: Record
) -> None:
    """Runbook D2: `hubble observe --since 5m` → real flows with identities and VERDICTs.

    STOP: hubble observe empty.
    """
    flows = hubble.recent_flows()
    summary = hubble_checks.summarize_flows(flows)
    record("flows", summary)
    verdicts = join_words(f"{count} {name}" for name, count in summary["verdicts"].items())
    record("observed", f"Hubble returned {format_count(summary['flows'], 'flow')} ({verdicts}).")
    check_softly(hubble_checks.check_no_node_errors, flows, cluster)
    require_no_findings(hubble_checks.check_flows_observed(flows, nodes.via_api()))
