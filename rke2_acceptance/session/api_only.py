"""Prepares a run that has only a kubeconfig: its credentials, its client and its cluster.

Such a run never binds the log to a cluster. A kubeconfig may have Rancher's CA, so the run cannot
compute the cluster's identity, on which gates depend. Its checks use the UID of `kube-system`
instead, which also keeps their history apart from that of runs with SSH. Each check declares the
portions that it leaves out, so two runs can be compared by how much access they had.
"""

import os
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Final

import pytest

from rke2_acceptance.cluster.inventory.access import ApiLogin
from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.cluster.queries.x509 import parse_certificate
from rke2_acceptance.cluster.transport.errors import TransportError, build_error_finding
from rke2_acceptance.cluster.transport.kube.user_kubeconfig import load_user_kubeconfig
from rke2_acceptance.cluster.transport.kubeconfig_client import KubeconfigClient
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.workstation.installation import UNDISCOVERED_SUFFIX
from rke2_acceptance.operations.discovery import storage
from rke2_acceptance.operations.discovery.api_only import discover_through_api
from rke2_acceptance.operations.discovery.discover import (
    build_seed,
    describe_discovery_failure,
    mark_undiscovered,
)
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR
from rke2_acceptance.session.connect import listen_for_secrets
from rke2_acceptance.session.state import CLIENT
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.inventory.loader import Settings
lazy from rke2_acceptance.cluster.transport.kube.user_kubeconfig import UserKubeconfig
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient
lazy from rke2_acceptance.session.output.live import LiveLine

KUBECONFIG: Final[pytest.StashKey[UserKubeconfig]] = pytest.StashKey()
SETTINGS: Final[pytest.StashKey[Settings]] = pytest.StashKey()
"""What an inventory without nodes adds to a discovered cluster, also with `--ssh`."""
_SEED: Final[pytest.StashKey[Cluster]] = pytest.StashKey()


def open_client(config: pytest.Config, inventory: Cluster | None, live: LiveLine) -> RemoteClient:
    """Read the kubeconfig and return its client, or raise `UsageError` if it cannot be used."""
    option = config.option
    path = option.rke2_kubeconfig and os.path.expanduser(option.rke2_kubeconfig)  # noqa: PTH111
    listen_for_secrets()
    try:
        kubeconfig = load_user_kubeconfig(path, option.rke2_context, REDACTOR.add_secret)
    except TransportError as error:
        raise pytest.UsageError(str(build_error_finding(error, ""))) from None
    seed = inventory or build_seed(_choose_name(kubeconfig), None, rehearsal=option.lab)
    expiry = _read_certificate_expiry(kubeconfig)
    login = ApiLogin(kubeconfig.server, kubeconfig.kubectl, certificate_expiry=expiry)
    seed = config.stash[SETTINGS].apply_to_seed(replace(seed, api_login=login))
    config.stash[KUBECONFIG] = kubeconfig
    config.stash[_SEED] = seed
    return KubeconfigClient(seed, kubeconfig, progress=live.show_progress)


def _read_certificate_expiry(kubeconfig: UserKubeconfig) -> datetime | None:
    """Return when the kubeconfig's own certificate expires. A plugin renews those it provides."""
    try:
        return parse_certificate(kubeconfig.credentials.initial.certificate).not_after
    except ValueError:
        return None


def _choose_name(kubeconfig: UserKubeconfig) -> str:
    """Return a name for the cluster. RKE2 calls every cluster and context `default`."""
    names = (kubeconfig.cluster_name, kubeconfig.context)
    return next((name for name in names if name != "default"), "rke2")


def discover_once(config: pytest.Config) -> Cluster:
    """Return the cluster, or what stands for it if its API cannot be read."""
    seed = config.stash[_SEED]
    reports = Path(config.option.reports)
    try:
        _log_in(config)
        discovery = discover_through_api(seed, config.stash[CLIENT])
    except InconclusiveError as error:
        name = seed.name
        if seed.discovered:
            name = storage.recall_name(seed, reports) or name + UNDISCOVERED_SUFFIX
        return mark_undiscovered(replace(seed, name=name), describe_discovery_failure(error))
    if seed.discovered:
        return storage.remember(discovery, reports, config.option.forget)
    return discovery.cluster


def _log_in(config: pytest.Config) -> None:
    """Run the kubeconfig's plugin, which may need the terminal, or raise `InconclusiveError`."""
    capture = config.pluginmanager.getplugin("capturemanager")
    if capture:
        capture.suspend_global_capture(in_=True)
    try:
        config.stash[KUBECONFIG].log_in()
    except TransportError as error:
        finding = build_error_finding(error, "")
        fix = finding.fix or [Fix("Repair the kubeconfig's login, until kubectl can use it too.")]
        raise InconclusiveError(finding.copy_with(fix=tuple(fix))) from None
