"""Counters that a restart resets, and thresholds for which a histogram has no bucket."""

from datetime import timedelta
from pathlib import Path

import pytest

from selftests.operations.health import node_changes
from selftests.operations.health.cluster_changes import WORKER, api_answers
from selftests.operations.health.harness import reply

REAL_KUBELET = (Path(__file__).parents[2] / "components/captures/kubelet-1.34.out").read_text()
SYNCS = 'kubelet_pod_worker_duration_seconds_sum{operation_type="sync"}'
OWN_POLLS = 'code="500",host="[::1]:6443",method="GET"'
EARLIER = timedelta(hours=3)
# The nodes' clocks are far behind, which must not hide a restart.
FIRST_START = 1_700_000_000
SECOND_START = FIRST_START + 86400


def kubelet(text, started=FIRST_START):
    return api_answers(f"{WORKER}/proxy/metrics", f"{text}\nprocess_start_time_seconds {started}")


def api_server(good, bad, started, labels='code="500"'):
    lines = [
        f'rest_client_requests_total{{code="200"}} {good}',
        f"rest_client_requests_total{{{labels}}} {bad}",
        f"process_start_time_seconds {started}" if started else "",
    ]
    return reply("rke-cp02", "6443/metrics", "\n".join(lines))


@pytest.mark.thorough
def test_pod_updates_beyond_the_largest_bucket_warn_only_if_they_may_exceed_the_limit(lab):
    lab.run("H34", kubelet(""), ago=EARLIER)
    # Two of these 177 updates took over 10 s, but all of them together took less than 60 s.
    assert lab.run("H34", kubelet(REAL_KUBELET)).findings == []

    slow = REAL_KUBELET.replace(f"{SYNCS} 37.", f"{SYNCS} 337.")
    (finding,) = lab.run("H34", kubelet(slow)).findings
    assert finding.code == "H34.pod-start"
    assert "1.1 % of the kubelet's pod starts and updates took over 10 s, beyond" in finding


@pytest.mark.thorough
def test_a_threshold_between_two_buckets_names_the_one_that_was_counted(lab):
    result = lab.run("H9", node_changes.metrics(fsyncs=(500, 10_000)))
    assert "longer than 0.5 s (counted from the bucket of 1.024 s)" in result.findings[0]


def test_a_threshold_above_all_buckets_does_not_pass_every_latency(lab):
    slow = node_changes.metrics(commits=(500, 10_000))
    (finding,) = lab.run("H9", slow, limits={"etcd_commit_fail": 5}).findings
    assert "longer than 1.024 s, beyond which the histogram cannot tell" in finding


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("good", "bad", "started", "share"),
    [
        # Both counters are higher than before the restart, so subtracting would give 900 %.
        (92, 19, SECOND_START, None),
        (92, 19, None, None),
        (920, 80, SECOND_START, None),
        (9_000, 1_000, SECOND_START, "10.0 %"),
        (600, 510, FIRST_START, "50.0 %"),
    ],
)
def test_a_share_of_errors_covers_one_process_and_needs_enough_requests(
    lab, good, bad, started, share
):
    lab.run("H35", api_server(100, 10, started and FIRST_START), ago=EARLIER)
    findings = lab.run("H35", api_server(good, bad, started)).findings
    assert [finding.observed[:6] for finding in findings] == ([share] if share else [])


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("labels", "codes"),
    [
        # A real API server counted its own polls of /readyz with these labels while it started.
        (OWN_POLLS, []),
        ('code="503",host="[::1]:6443",method="GET"', ["H35.client-errors"]),
        ('code="500",host="hook.default.svc:443",method="POST"', ["H35.client-errors"]),
    ],
)
def test_the_polls_of_a_starting_api_server_are_not_errors(lab, labels, codes):
    lab.run("H35", api_server(100, 0, FIRST_START), ago=EARLIER)
    findings = lab.run("H35", api_server(700, 600, SECOND_START, labels)).findings
    assert [finding.code for finding in findings] == codes


@pytest.mark.thorough
def test_the_same_failed_requests_of_a_kubelet_are_errors(lab):
    lab.run("H34", kubelet(""), ago=EARLIER)
    result = lab.run("H34", kubelet(f"rest_client_requests_total{{{OWN_POLLS}}} 600"))
    assert [finding.code for finding in result.findings] == ["H34.client-errors"]


@pytest.mark.thorough
def test_evictions_after_a_restart_count_even_if_the_counter_has_not_fallen(lab):
    evictions = 'kubelet_evictions{eviction_signal="memory.available"} 2'
    lab.run("H34", kubelet(evictions), ago=EARLIER)
    assert lab.run("H34", kubelet(evictions), ago=EARLIER / 2).findings == []
    for _ in range(2):
        (finding,) = lab.run("H34", kubelet(evictions, SECOND_START)).findings
        assert finding.observed == "2 pod evictions in 24 hours"


@pytest.mark.thorough
def test_a_restart_of_etcd_is_no_election_and_hides_none(lab):
    def count_elections(elections, started, **options):
        result = lab.run(
            "H9", node_changes.metrics(elections=elections, started=started), **options
        )
        return result.value("etcd_elections", node_changes.SERVER)

    assert count_elections(1, FIRST_START - 86400, ago=EARLIER) == 0
    assert count_elections(1, FIRST_START, ago=EARLIER / 2) == 0
    assert count_elections(4, FIRST_START, ago=EARLIER / 3) == 3
    assert count_elections(4, SECOND_START) > 3
