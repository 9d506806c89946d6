"""The plugin for `--ssh` and `--kubeconfig`, which discovers the run's cluster."""

import os
from collections.abc import Generator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.cluster.inventory.loader import Settings
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.workstation.installation import UNDISCOVERED_SUFFIX
from rke2_acceptance.drills.notes import LabeledNote
from rke2_acceptance.operations.diagnosis.causes import API_CAUSE
from rke2_acceptance.operations.discovery import storage
from rke2_acceptance.operations.discovery.discover import (
    build_seed,
    change_login_server,
    describe_discovery_failure,
    describe_login_agent,
    describe_login_server,
    discover_cluster,
    mark_undiscovered,
)
from rke2_acceptance.operations.discovery.hosts import (
    AgentLoginError,
    ApiUnavailableError,
    EtcdOnlyLoginError,
)
from rke2_acceptance.session import api_only
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.commands.init import print_problems, run_init_command
from rke2_acceptance.session.connect import create_client
from rke2_acceptance.session.health import settings
from rke2_acceptance.session.health.selection import resolve_checks
from rke2_acceptance.session.health.waiting import get_wait_budget
from rke2_acceptance.session.marks import get_gate_or_check
from rke2_acceptance.session.output import terminal
from rke2_acceptance.session.output.live import LiveLine
from rke2_acceptance.session.shared_client import get_shared_client
from rke2_acceptance.session.state import CLIENT, CLUSTER, COMMAND_FAILED, RUN

if TYPE_CHECKING:
    from rke2_acceptance.cluster.inventory.cluster import Cluster
    from rke2_acceptance.cluster.transport.remote_client import RemoteClient

_NEVER_RETRIED: Final = frozenset({FindingCode.UNKNOWN_HOST_KEY, FindingCode.LOGIN_REFUSED})


def discover(config: pytest.Config, inventory: Cluster | None, given: Settings | None) -> Cluster:
    """Return the cluster that `--ssh` or the kubeconfig leads to, and keep the client for the run.

    If discovery fails, every check of the returned cluster is UNKNOWN, so that the run still has a
    log, metrics and a notification. Only a kubeconfig can come with an inventory that has nodes.
    """
    config.stash[api_only.SETTINGS] = given or Settings()
    option = config.option
    if option.write_inventory and (
        obstacle := storage.find_obstacle(Path(option.write_inventory).expanduser())
    ):
        raise pytest.UsageError(obstacle)
    if option.rke2_wait is not None or invocation.is_api_only(config):
        # A mistake must not be reported only after the wait, or after an interactive login.
        settings.require_valid_health_options(config)
        resolve_checks([*(option.rke2_check or ()), *(option.rke2_skip_check or ())])
    config.hook.rke2_phase_starting(config=config, phase="checks")
    live = LiveLine()
    if invocation.is_api_only(config):
        client = api_only.open_client(config, inventory, live)
    else:
        client = create_client(_build_seed(config), live)
    config.stash[CLIENT] = client
    config.add_cleanup(client.close)
    if option.lab and option.ssh:
        _require_lab_node(option.ssh, client)
    budget = get_wait_budget(config)
    try:
        cluster = _discover_once(config)
        while cluster.discovery_errors and budget.remaining:
            if cluster.is_api_only and not cluster.is_undiscovered:
                # The selected checks may need none of the permissions that the user lacks.
                break
            problem = Finding(cluster.discovery_errors[0])
            if problem.code in _NEVER_RETRIED:
                budget.cancel()
                break
            budget.pause(live, problem.headline)
            client.clear_cache()
            cluster = _discover_once(config)
    finally:
        live.clear()
    return cluster


def discover_again(config: pytest.Config) -> Cluster:
    """Return the run's cluster with the nodes that it has now. Its name and its log stay."""
    config.stash[CLUSTER] = replace(_discover_once(config), name=config.stash[CLUSTER].name)
    return config.stash[CLUSTER]


def _build_seed(config: pytest.Config) -> Cluster:
    """Return the cluster that consists of the host that `--ssh` names."""
    option = config.option
    seed = build_seed(option.ssh, invocation.get_ssh_config(config), rehearsal=option.lab)
    return config.stash[api_only.SETTINGS].apply_to_seed(seed)


def _discover_once(config: pytest.Config) -> Cluster:
    """Return the cluster, or what stands for it if discovery fails, and hand it to the client."""
    is_api_only = invocation.is_api_only(config)
    cluster = api_only.discover_once(config) if is_api_only else _discover_over_ssh(config)
    cluster = config.stash[api_only.SETTINGS].apply(cluster)
    config.stash[CLIENT].extend(cluster)
    config.stash[CLIENT].pop_evidence()
    return cluster


def _discover_over_ssh(config: pytest.Config) -> Cluster:
    """Return the cluster of the server that `--ssh` names, or what stands for it."""
    option = config.option
    reports = Path(option.reports)
    seed = _build_seed(config)
    try:
        discovery = discover_cluster(seed, config.stash[CLIENT], expects_outage=_is_restore(config))
    except InconclusiveError as error:
        return _build_undiscovered_cluster(config, seed, error)
    if invocation.list_command_options(config):
        return replace(discovery.cluster, name=storage.get_cluster_name(discovery, reports))
    return storage.remember(discovery, reports, option.forget)


def _is_restore(config: pytest.Config) -> bool:
    """Return whether the run is a step of a restore."""
    return str(config.option.markexpr).strip().startswith("restore_")


def _require_lab_node(host: str, client: RemoteClient) -> None:
    """Refuse the lab's front door, because with another port it is a service of this machine."""
    # Discovery reports an alias that cannot be resolved, and connects to nothing.
    with suppress(TransportError):
        if len(client.bastion.ssh_config.resolve(host)) == 1:
            raise pytest.UsageError(
                f"--ssh={host} is the way into the lab: name one of its servers"
            )


def _build_undiscovered_cluster(
    config: pytest.Config, seed: Cluster, error: InconclusiveError
) -> Cluster:
    """Return what stands for a cluster that could not be discovered. It is never stored.

    While only the API is down, the nodes of the last run or else the login server are checked,
    because that is when the checks of etcd, disks and certificates matter most.
    """
    earlier = storage.recall(seed, Path(config.option.reports))
    name = seed.name + UNDISCOVERED_SUFFIX
    reason = describe_discovery_failure(error)
    checks_health = settings.selects_health(config) and settings.runs_checks(config)
    if isinstance(error, AgentLoginError) and checks_health:
        return replace(describe_login_agent(seed, reason, config.stash[CLIENT]), name=name)
    is_restore = _is_restore(config)
    # Except in a restore, the operator can name a server that has an API instead.
    is_wrong_server = isinstance(error, EtcdOnlyLoginError) and not is_restore
    if isinstance(error, ApiUnavailableError) and not is_wrong_server:
        known = _recall_for_login_server(config, seed, earlier, error)
        if is_restore or config.option.write_inventory:
            try:
                drafted = _discover_without_api(config, seed, error)
            except InconclusiveError as failure:
                reason = reason if known else Finding(str(failure))
            else:
                scope = "they were read from etcd's data instead"
                return _mark_api_down(storage.combine(drafted, known), reason, scope)
        if known:
            scope = "the nodes of the last discovery were checked instead"
            return _mark_api_down(known, reason, scope)
        if checks_health:
            partial = describe_login_server(seed, config.stash[CLIENT])
            scope = "only this server was checked, because the other nodes are not known"
            return _mark_api_down(replace(partial, name=name), reason, scope)
    if not earlier and reason.code == FindingCode.SSH_UNREACHABLE:
        spelling = "check the spelling of --ssh, because no earlier run has reached this host"
        reason = reason.copy_with(hint=Diagnose(f"{spelling}\n{reason.hint}"))
    return mark_undiscovered(earlier or replace(seed, name=name), reason)


def _recall_for_login_server(
    config: pytest.Config, seed: Cluster, earlier: Cluster | None, error: ApiUnavailableError
) -> Cluster | None:
    """Return the login server's last discovery, even if that was made through another server."""
    if earlier and earlier.node(earlier.admin_host).machine_id == error.facts.machine_id:
        return earlier
    found = storage.recall_by_server(seed, error.facts, Path(config.option.reports))
    return change_login_server(*found, seed, config.stash[CLIENT]) if found else None


def _discover_without_api(
    config: pytest.Config, seed: Cluster, error: ApiUnavailableError
) -> Cluster:
    """Return the cluster that etcd's data describes, with the name that discovery would give it."""
    from rke2_acceptance.operations.discovery.without_api import discover_without_api

    name = config.option.rke2_snapshot
    snapshot = Path(os.path.expanduser(name)) if name else None  # noqa: PTH111
    discovery = discover_without_api(seed, error, snapshot, config.stash[CLIENT])
    if not discovery.uid:
        return discovery.cluster
    reports = Path(config.option.reports)
    return replace(discovery.cluster, name=storage.get_cluster_name(discovery, reports))


def _mark_api_down(cluster: Cluster, reason: Finding, scope: str) -> Cluster:
    """Return the cluster with the failure of its API, and a sentence about what is checked."""
    error = reason.copy_with(details=(*reason.details, scope), symptom_of=(API_CAUSE,))
    return replace(cluster, discovery_errors=(error,), api_was_down=True)


@pytest.hookimpl(tryfirst=True)
def pytest_collection(session: pytest.Session) -> bool | None:
    """Write the inventory instead of collecting tests, and do not ping an unknown cluster."""
    config = session.config
    cluster = config.stash[CLUSTER]
    if not (config.option.write_inventory or (config.option.ping and cluster.is_undiscovered)):
        return None
    with terminal.show_command_output_only(session):
        if config.option.ping:
            print_problems(config, cluster.discovery_errors)
        config.stash[COMMAND_FAILED] = config.option.ping or not run_init_command(config)
    return True


@pytest.hookimpl(wrapper=True)
def pytest_collection_finish(session: pytest.Session) -> Generator[None]:
    """Refuse gates and drills that a path or `-k` has selected."""
    yield
    for item in session.items:
        claim = get_gate_or_check(item)
        if claim and (claim.needs_authorization or not claim.is_custom):
            raise pytest.UsageError(invocation.format_inventory_required(session.config))


def pytest_runtestloop(session: pytest.Session) -> None:
    """Hand the open connections to the run, which the session's own hook has just started."""
    if run := session.config.stash.get(RUN, None):
        run.client = client = get_shared_client(session.config, run.live)
        if run.cluster.is_partial:
            run.add_note(
                f"Only {run.cluster.admin_host} was checked, because it did not list the "
                "other nodes. A check that found no problem there is UNKNOWN."
            )
        if kubeconfig := session.config.stash.get(api_only.KUBECONFIG, None):
            for line in kubeconfig.warnings:
                run.add_note(LabeledNote("warning", line))
        for line in client.bastion.describe_unknown_host_keys():
            run.add_note(line)
