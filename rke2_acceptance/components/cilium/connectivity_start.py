"""Refuses to start a connectivity test that could not pass (D2.connectivity)."""

from datetime import UTC, datetime, timedelta
from typing import Final

from rke2_acceptance.cluster.queries import commands
from rke2_acceptance.cluster.queries.findings import (
    Finding,
    Fix,
)
from rke2_acceptance.cluster.queries.kube.namespaces import Namespaces
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    excerpt,
    value_or_unknown,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.cilium.connectivity_history import (
    CiliumHistory,
)
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.components.pods.system_components import CILIUM_TEST_NAMESPACE_PREFIX
from rke2_acceptance.components.preconditions.bastion import query_tool_version
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.drills.sandbox.dry_run import DryRunSandbox
lazy from rke2_acceptance.drills.sandbox.sandbox import Sandbox

_MIN_AGE_OF_FINISHED_TEST: Final = timedelta(hours=3)

_CLI_VERSIONS_WITHOUT_CIS_SUPPORT: Final = frozenset({"0.18.9", "0.19.0", "0.19.1", "0.19.2"})
"""These do not apply `--namespace-labels` to cilium-test-ccnp1 and cilium-test-ccnp2."""


def require_no_other_test(sandbox: Sandbox) -> tuple[str, ...]:
    """Return the namespaces that a finished test has left, which the CLI will use again.

    Raises:
        InconclusiveError: Another test may be running, or its policies would fail this one.
    """
    cluster = sandbox.cluster
    existing = Namespaces(cluster, sandbox.client).all_namespaces.refresh()
    namespaces = [item for item in existing if item.name.startswith(CILIUM_TEST_NAMESPACE_PREFIX)]
    names = tuple(namespace.name for namespace in namespaces)
    history = CiliumHistory(cluster, sandbox.client)
    if isinstance(sandbox, DryRunSandbox):
        with sandbox.planner.only_if(f"there is an old namespace {CILIUM_TEST_NAMESPACE_PREFIX}*"):
            history.has_policies([make_placeholder("namespace")])
    cutoff = datetime.now(UTC) - _MIN_AGE_OF_FINISHED_TEST
    are_old = all(
        item.created and item.created < cutoff and not item.terminating for item in namespaces
    )
    if not names or (are_old and value_or_unknown(lambda: history.has_policies(names)) is False):
        return names
    message = "not started: another connectivity test is running, or left its policies behind"
    details = [f"{excerpt(name)} already exists" for name in names]
    hint = Fix(f"if none is running: kubectl delete namespace {' '.join(names)}")
    raise InconclusiveError(Finding(message, details=details, hint=hint, cause=message))


def require_cli_with_cis_support(sandbox: Sandbox) -> None:
    """Raise `InconclusiveError` if RKE2's CIS profile would reject pods of this CLI's test."""
    cluster = sandbox.cluster
    host = cluster.admin_host
    cilium = commands.get_tool_path(cluster, "cilium")
    command = f"timeout {cluster.limits.connect:g} {cilium} version --client"
    tool = run_query(sandbox.client, query_tool_version(cluster, host, "cilium-cli", command))
    startup = Startup(cluster, sandbox.client)
    settings = value_or_unknown(lambda: startup.settings(cluster.api_servers[0]))
    # A configuration of the operator's own may exempt the test's namespaces.
    if isinstance(settings, Unknown) or settings.values.get("pod-security-admission-config-file"):
        return
    if str(tool.version).removeprefix("v") in _CLI_VERSIONS_WITHOUT_CIS_SUPPORT:
        raise InconclusiveError(
            Finding(
                f"not started: cilium-cli {tool.version} cannot pass under the CIS profile",
                where=host,
                expected="expected v0.19.3 or newer",
                details=["Pod Security rejects its pods in the namespaces cilium-test-ccnp*"],
                hint=Fix(
                    "install cilium-cli v0.19.3 or newer, and update any pin under `versions:`"
                ),
            )
        )
