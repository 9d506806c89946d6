"""When the test cannot run, its finding names the reason."""

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.kube.events import Event
from rke2_acceptance.operations.network import obstacles
from selftests.operations.health.harness import load_example

CALL = 'failed to call webhook: Post "https://rancher-webhook.cattle-system.svc:443/v1/webhook"'


@pytest.fixture(scope="module")
def example():
    return load_example("load-balancer")


@pytest.mark.parametrize(
    "error",
    [
        "no IP addresses available in range set: 10.42.1.1-10.42.1.254",
        "Assigned 0 out of 1 requested IPv4 addresses; No more free affine blocks",
        "all CIDR ranges are exhausted",
        "No more IPs available",
        "range is full",
    ],
)
def test_an_exhausted_range_fails_and_its_cause_is_not_cut_off(example, error):
    message = 'plugin type="multus" failed (add): ' * 20 + error
    event = Event(reason="FailedCreatePodSandBox", message=message)
    assert event.address_exhaustion
    finding = obstacles.describe_exhausted_range(example, "agent-1", event)
    assert finding.level == "FAIL"
    assert error in finding.details[0]


@pytest.mark.parametrize(
    ("error", "is_suspected"),
    [
        ("context deadline exceeded", True),
        (f"{CALL}: dial tcp 10.43.0.9:443: connect: no route to host", True),
        (f'{CALL}: no endpoints available for service "rancher-webhook"', False),
        (f"{CALL}: tls: failed to verify certificate: x509: certificate has expired", False),
        ('Post "https://policy.example/check": context deadline exceeded', False),
    ],
)
def test_the_pod_network_is_suspected_if_a_webhook_in_it_is_silent(example, error, is_suspected):
    message = f'failed calling webhook "rancher.cattle.io.namespaces": {error}'
    finding = obstacles.describe_interruption(example, Finding("refused", details=[message]))
    assert finding.level == "UNKNOWN"
    assert "rancher.cattle.io.namespaces" in finding.headline
    assert ("pod network" in finding) is is_suspected
