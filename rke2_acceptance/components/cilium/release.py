"""Checks of Cilium's Helm release and its configuration (gate E.7)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.pods.system_components import SYSTEM_NAMESPACE
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix, combine_findings
from rke2_acceptance.queries.host import bastion_tools
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons, parse_or_unknown
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.configuration import ConfigMap
from rke2_acceptance.queries.kube.model import parse_object
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand, KubeGet
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    require_unique,
    value_or_unknown,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster

RELEASE_NAME = "cilium"
CONFIG_MAP_NAME = "cilium-config"
_CILIUM_CHART = re.compile(r"cilium-v?[0-9]")
_POD_POOL_KEY: Final = "cluster-pool-ipv4-cidr"
_MAX_LISTED_RELEASES: Final = 6
_EXPECTED_CONFIG: Final = {
    "routing-mode": "tunnel",
    "tunnel-protocol": "vxlan",
    "kube-proxy-replacement": "false",
    "enable-hubble": "true",
}
_COMPARE_VALUES_HINT: Final = "compare kubernetes/cilium/values.yaml with what was installed"


class CiliumRelease(Observer):
    """Queries for Cilium's Helm release and ConfigMap."""

    @query
    def installation(self) -> Query[CiliumInstallation]:
        """Return all Helm releases and Cilium's configuration. Either may be `Unknown`."""
        cluster, timeout = self.cluster, self.cluster.limits.kubectl
        helm = (
            f"KUBECONFIG={bastion_tools.get_kubeconfig_path(cluster)} "
            f"{bastion_tools.get_tool_path(cluster, 'helm')} list -A -a"
        )
        helm_result, config = yield (
            HostCommand(cluster.admin_host, f"{helm} -o json", cluster.limits.command + timeout),
            KubeGet(f"/api/v1/namespaces/{SYSTEM_NAMESPACE}/configmaps/{CONFIG_MAP_NAME}", timeout),
        )
        releases = parse_or_unknown(helm_result, parse_helm_releases)
        return CiliumInstallation(
            releases,
            value_or_unknown(lambda: objects.parse_response_or_none(config, parse_cilium_config)),
        )


class HelmRelease(JsonModel, frozen=True):
    """A Helm release at its latest revision. `chart` includes the version: `cilium-1.20.1`."""

    namespace: str
    name: str
    revision: str
    status: str
    chart: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True)
class CiliumInstallation:
    """All Helm releases, and the data of cilium-config, which is None if it does not exist."""

    releases: tuple[HelmRelease, ...] | Unknown
    config: dict[str, str] | Unknown | None


def parse_helm_releases(text: str) -> tuple[HelmRelease, ...]:
    """Parse the output of `helm list -A -a -o json`, which may be an empty list."""
    return require_unique(as_json(list[HelmRelease])(text), "a release", str)


def parse_cilium_config(text: str) -> dict[str, str]:
    """Parse the ConfigMap cilium-config and return its data."""
    config_map = parse_object(text, ConfigMap)
    if config_map.name != CONFIG_MAP_NAME:
        raise ParseError(f"it is not ConfigMap {CONFIG_MAP_NAME}")
    return config_map.data


def check_cilium_installation(installation: CiliumInstallation, cluster: Cluster) -> Findings:
    """Return a finding for each way in which Cilium's release or configuration is wrong.

    There must be one deployed release of the pinned chart. It must use VXLAN, keep kube-proxy,
    enable Hubble and use the inventory's pod network.
    """
    unknown = list_unknown_reasons(installation.releases, installation.config)
    if RELEASE_NAME not in cluster.versions:
        hint = f"add `{RELEASE_NAME}:` under `versions:`"
        unknown.append(Finding(f"the inventory pins no version of {RELEASE_NAME}", hint=Fix(hint)))
    return combine_findings(
        (*_check_helm_release(installation, cluster), *_check_config(installation, cluster)),
        unknown,
    )


def summarize_cilium_installation(installation: CiliumInstallation) -> dict[str, Any]:
    """Return Cilium's releases and the checked configuration keys, for the apply log."""
    releases = (
        ()
        if isinstance(installation.releases, Unknown)
        else _filter_cilium_releases(installation.releases)
    )
    config = installation.config if isinstance(installation.config, dict) else {}
    return {
        "releases": {
            str(release): f"{release.chart}, {release.status}, revision {release.revision}"
            for release in releases
        },
        CONFIG_MAP_NAME: {
            key: config.get(key, "not set") for key in (*_EXPECTED_CONFIG, _POD_POOL_KEY)
        },
    }


def _filter_cilium_releases(releases: tuple[HelmRelease, ...]) -> tuple[HelmRelease, ...]:
    """Return the Helm releases that have Cilium's chart or release name."""
    return tuple(
        release
        for release in releases
        if _CILIUM_CHART.match(release.chart) or release.name == RELEASE_NAME
    )


def _check_helm_release(installation: CiliumInstallation, cluster: Cluster) -> Iterator[Finding]:
    """Yield findings unless kube-system/cilium is the only release, deployed and as pinned."""
    if isinstance(installation.releases, Unknown):
        return
    releases, pinned = (
        _filter_cilium_releases(installation.releases),
        cluster.versions.get(RELEASE_NAME),
    )
    helm = f"on {cluster.admin_host}: helm"
    build_finding = partial(Finding, hint=Diagnose(f"{helm} list -A -a"))
    if len(releases) != 1:
        details = [
            excerpt(f"{release} ({release.chart})")
            for release in releases or installation.releases[:_MAX_LISTED_RELEASES]
        ]
        count = f"{len(releases)} releases" if releases else "no release"
        yield build_finding(f"Helm has {count} of Cilium", expected="expected 1", details=details)
    for release in releases:
        name = excerpt(str(release))
        if (release.namespace, release.name) != (SYSTEM_NAMESPACE, RELEASE_NAME):
            yield build_finding(
                f"Cilium is release {name}", expected=f"expected {SYSTEM_NAMESPACE}/{RELEASE_NAME}"
            )
        if release.status != "deployed":
            message = f"{name} is {excerpt(release.status)} at revision {excerpt(release.revision)}"
            hint = f"{helm} -n {SYSTEM_NAMESPACE} history {RELEASE_NAME}"
            yield Finding(message, expected="expected deployed", hint=Diagnose(hint))
        if pinned and release.chart != f"{RELEASE_NAME}-{pinned}":
            yield build_finding(
                f"{name} has chart {excerpt(release.chart)}",
                expected=f"expected {RELEASE_NAME}-{pinned}",
            )


def _check_config(installation: CiliumInstallation, cluster: Cluster) -> Iterator[Finding]:
    """Yield a finding if cilium-config is missing, and for each key with a wrong value."""
    if installation.config is None:
        yield Finding(
            f"ConfigMap {SYSTEM_NAMESPACE}/{CONFIG_MAP_NAME} does not exist",
            hint=_COMPARE_VALUES_HINT,
        )
    elif not isinstance(installation.config, Unknown):
        for key, expected in (
            _EXPECTED_CONFIG | {_POD_POOL_KEY: str(cluster.network.pods)}
        ).items():
            value = installation.config.get(key, "")
            # The pool key is a space-separated list, which must have exactly one entry.
            if (value.strip() if key == _POD_POOL_KEY else value) != expected:
                observed = excerpt(value) if key in installation.config else "not set"
                yield Finding(
                    f"{key} is {observed}",
                    expected=f"expected {expected}",
                    hint=_COMPARE_VALUES_HINT,
                )
