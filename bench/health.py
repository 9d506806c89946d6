"""Counts the round trips of a health run, and times it on a small and on a large cluster."""

import argparse
import json
import sys
import time
from collections.abc import Sequence
from contextlib import closing
from statistics import median
from typing import Final
from unittest.mock import patch

from bench.command import run_suite
from bench.failing_pods import measure_failing_pods, run_health
from bench.figures import ROUND_TRIP_SECONDS, format_markdown_table, report_goals
from bench.lab_testbed import start_bench_lab
from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.cluster.queries.prefetch import prefetch
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from rke2_acceptance.operations.diagnosis.examination.examine import examine_nodes
from rke2_acceptance.operations.diagnosis.examination.log_reader import build_log_requests
from rke2_acceptance.operations.diagnosis.examination.object_reader import MAX_BYTES, MAX_REQUESTS
from rke2_acceptance.operations.health.checks.firewall import check_server_ports
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.operations.health.registry import list_run_checks
lazy from bench.lab_testbed import BenchLab
lazy from bench.relay import RelayProcess
lazy from rke2_acceptance.cluster.inventory.cluster import Node

_MAX_ROUND_TRIPS: Final = 15
_ROUNDS_OF_0_4_0: Final = 5
_MAX_EXAMINATION_ROUNDS: Final = 4
_MAX_ADDED_TIMEOUTS: Final = 3


def main() -> int:
    """Benchmark the health checks, print the results, and return 1 if a goal is missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.health", description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[6, 60], help="cluster sizes")
    parser.add_argument("--rounds", type=int, default=3, help="number of rounds")
    parser.add_argument("--failing-pods", type=int, default=5000, help="pods that crash")
    options = parser.parse_args()
    smallest = min(options.nodes)
    with start_bench_lab(smallest, 0.0, "g") as (lab, relay):
        round_trips = _count_round_trips(lab, relay, options.rounds)
        pod_logs, health_rounds = _count_pod_logs_and_rounds(lab)
        logs_read, _ = _count_logs_and_rounds(lab, ())
        examined_logs, added_rounds = _count_logs_and_rounds(lab, lab.cluster.control_planes[1:2])
    rows = [(f"Round trips of the prefetch on {smallest} nodes, once connected", f"{round_trips}")]
    rows.append(("Logs that a healthy run reads", f"{logs_read}"))
    rows.append(("Rounds of requests that the examination of a server adds", f"{added_rounds}"))
    rows.append(("Pods' logs that a healthy run reads", f"{pod_logs}"))
    rows.append(("Rounds of requests of a healthy run", f"{health_rounds}"))
    requests, size = measure_failing_pods(options.failing_pods)
    label = f"Requests and bytes for the events and logs of {options.failing_pods:,} failing pods"
    rows.append((label, f"{requests}, {size / 1024**2:.1f} MiB"))
    for nodes in options.nodes:
        seconds = _measure_duration(nodes, options.rounds)
        rows.append((f"Duration on {nodes} nodes", f"{seconds:.1f} s"))
    largest = max(options.nodes)
    timeouts = measure_closed_port(largest)
    label = f"Connection timeouts that one closed port adds on {largest} nodes"
    rows.append((label, f"{timeouts:.1f}"))
    print(format_markdown_table(["Health run", "Result"], rows))
    goals = {
        f"one closed port adds at most {_MAX_ADDED_TIMEOUTS} connection timeouts": timeouts
        <= _MAX_ADDED_TIMEOUTS,
        "a healthy run reads no pod's log": pod_logs == 0,
        "a healthy run needs at most one round of requests more than 0.4.0": health_rounds
        <= _ROUNDS_OF_0_4_0 + 1,
        f"failing pods are examined with at most {MAX_REQUESTS} requests": 0
        < requests
        <= MAX_REQUESTS,
        f"failing pods are examined with at most {MAX_BYTES:,} bytes": 0 < size <= MAX_BYTES,
        "the logs of a failed node are read": examined_logs > 0,
        f"the prefetch of a health run takes at most {_MAX_ROUND_TRIPS} round trips": round_trips
        <= _MAX_ROUND_TRIPS,
        "a healthy run reads no log of RKE2 or of its components": logs_read == 0,
        f"a failed node adds at most {_MAX_EXAMINATION_ROUNDS} rounds of requests": added_rounds
        <= _MAX_EXAMINATION_ROUNDS,
    }
    return report_goals([goal for goal, is_met in goals.items() if not is_met])


def _count_pod_logs_and_rounds(lab: BenchLab) -> tuple[int, int]:
    """Return how many pods' logs a health run reads, and how many rounds of requests it sends."""
    rounds = run_health(lab.cluster, lab.folder)
    requests = [repr(result.request) for results in rounds for result in results]
    return sum("/log?" in request or "/var/log/pods/" in request for request in requests), len(
        rounds
    )


def measure_closed_port(nodes: int) -> float:
    """Return the time that one closed port adds to H35, in connection timeouts."""
    with start_bench_lab(nodes, 0.0, "g") as (lab, _):
        healthy_seconds = _time_port_check(lab, expected_findings=0)
        server = lab.cluster.control_planes[1]
        port = lab.cluster.network.supervisor_port
        _inject_faults(lab, [{"port-closed": {"node": server.name, "port": port}}])
        blocked_seconds = _time_port_check(lab, expected_findings=1)
        return (blocked_seconds - healthy_seconds) / lab.cluster.limits.connect


def _time_port_check(lab: BenchLab, expected_findings: int) -> float:
    """Return the number of seconds that health needs to check the servers' ports."""
    cluster = lab.cluster
    with closing(RemoteClient(cluster, BastionTransport(cluster))) as client:
        started = time.monotonic()
        prefetch(client, list_run_checks(cluster, ["H35"]), include_secrets=True)
        findings = list(check_server_ports(HealthContext.without_history(cluster, client, "H35")))
        assert len(findings) == expected_findings, findings
        return time.monotonic() - started


def _inject_faults(lab: BenchLab, faults: Sequence[object]) -> None:
    """Apply a scenario with these faults to the running lab."""
    assert lab.control is not None
    assert lab.cluster.bastion is not None
    scenario = lab.folder / "faults.yaml"
    scenario.write_text(json.dumps({"name": "faults", "faults": faults}), "utf-8")
    # The lab writes its own port into this file again, in place of the relay's.
    known_hosts = lab.cluster.bastion.known_hosts.read_bytes()
    lab.control({"scenario": str(scenario)})
    lab.cluster.bastion.known_hosts.write_bytes(known_hosts)


def _count_logs_and_rounds(lab: BenchLab, failed: Sequence[Node]) -> tuple[int, int]:
    """Break these nodes, and return the logs that health reads and the examination's rounds."""
    _inject_faults(lab, [{"start-fails": node.name} for node in failed])
    cluster = lab.cluster
    client = RemoteClient(cluster, BastionTransport(cluster))
    prefetch(client, list_run_checks(cluster, [check.id for check in CHECKS]), include_secrets=True)
    with patch.object(client, "_send_in_parallel", wraps=client._send_in_parallel) as send:
        examine_nodes(cluster, client, failed)
    logs = [log for node in cluster.nodes for log in build_log_requests(cluster, node).values()]
    logs_read = sum(client.get_cached(log) is not None for log in logs)
    client.close()
    return logs_read, send.call_count


def _count_round_trips(lab: BenchLab, relay: RelayProcess, rounds: int) -> int:
    """Return how many round trips the prefetch of all health checks needs."""
    client = RemoteClient(lab.cluster, BastionTransport(lab.cluster))

    def send_batch() -> None:
        client.clear_cache()
        checks = list_run_checks(lab.cluster, [check.id for check in CHECKS])
        prefetch(client, checks, include_secrets=True)

    send_batch()
    # Load on the machine can only raise a count.
    counts = [relay.count_round_trips(send_batch) for _ in range(rounds)]
    client.close()
    return min(counts)


def _measure_duration(nodes: int, rounds: int) -> float:
    """Return the median number of seconds that a whole health run takes."""
    with start_bench_lab(nodes, ROUND_TRIP_SECONDS, "g") as (lab, _):
        arguments = ["health", f"--inventory={lab.inventory}", f"--reports={lab.folder}"]
        return median(run_suite(arguments).elapsed for _ in range(rounds))


if __name__ == "__main__":
    sys.exit(main())
