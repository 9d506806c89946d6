"""Preflight prints the inventory's correction for a host that has another machine ID."""

from datetime import UTC, datetime

from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.operations.preflight.check import Preflight
from rke2_acceptance.operations.preflight.machines import PreflightRequest
from selftests.components.nodes.stock_hosts import CLUSTER, SERVER


def test_a_rebuilt_host_gets_the_command_that_removes_its_machine_id():
    refusal = Unknown(Finding("it was not identified", code=FindingCode.OTHER_MACHINE))
    ctx = Context(CLUSTER, None, "preflight", datetime.now(UTC), {})
    preflight = Preflight(ctx, PreflightRequest((SERVER.name,)), {SERVER.name: refusal})
    (finding,) = preflight._describe_silent_hosts()
    assert finding.fix[-1].startswith(f"sed -i.bak '/- name: {SERVER.name}$/")
