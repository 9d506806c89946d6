"""Whether Helm's release and Cilium's configuration are as the design wants them (gate E.7)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.pods.system_components import SYSTEM_NAMESPACE
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
from rke2_acceptance.queries.host import bastion_tools
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons, parse_or_unknown
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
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
    """How Cilium is installed."""

    @query
    def installation(self) -> Query[CiliumInstallation]:
        """The releases, and Cilium's configuration, each known or not by itself."""
        cluster, limit = self.cluster, self.cluster.limits.kubectl
        helm = (
            f"KUBECONFIG={bastion_tools.get_kubeconfig_path(cluster)} "
            f"{bastion_tools.get_tool_path(cluster, 'helm')} list -A -a"
        )
        listed, config = yield (
            HostCommand(cluster.bastion.name, f"{helm} -o json", cluster.limits.command + limit),
            KubeGet(f"/api/v1/namespaces/{SYSTEM_NAMESPACE}/configmaps/{CONFIG_MAP_NAME}", limit),
        )
        releases = parse_or_unknown(listed, parse_helm_releases)
        return CiliumInstallation(
            releases,
            value_or_unknown(lambda: objects.parse_response_or_none(config, parse_cilium_config)),
        )


class HelmRelease(JsonModel, frozen=True):
    """A release of Helm at its last revision; `chart` is name and version, `cilium-1.20.1`."""

    namespace: str
    name: str
    revision: str
    status: str
    chart: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True)
class CiliumInstallation:
    """All of Helm's releases, and the keys of cilium-config: None if that is not there."""

    releases: tuple[HelmRelease, ...] | Unknown
    config: dict[str, str] | Unknown | None


def parse_helm_releases(text: str) -> tuple[HelmRelease, ...]:
    """`helm list -A -a -o json`; none is an answer."""
    return require_unique(as_json(list[HelmRelease])(text), "a release", str)


def parse_cilium_config(text: str) -> dict[str, str]:
    """The keys of ConfigMap cilium-config."""
    if kube.get_object_name(item := kube.parse_object(text, "ConfigMap")) != CONFIG_MAP_NAME:
        raise ParseError(f"it is not ConfigMap {CONFIG_MAP_NAME}")
    return kube.get_string_map(item, "data")


def check_cilium_installation(installation: CiliumInstallation, cluster: Cluster) -> Findings:
    """One release of the pinned chart, deployed; VXLAN, kube-proxy kept, Hubble on, our pool."""
    unknown = list_unknown_reasons(installation.releases, installation.config)
    if RELEASE_NAME not in cluster.versions:
        look = f"add `{RELEASE_NAME}:` under `versions:`"
        unknown.append(Finding(f"the inventory pins no version of {RELEASE_NAME}", hint=look))
    return combine_findings(
        (*_check_helm_release(installation, cluster), *_check_config(installation, cluster)),
        unknown,
    )


def summarize_cilium_installation(installation: CiliumInstallation) -> dict[str, Any]:
    """The releases of Cilium, and the keys that are judged."""
    releases = (
        ()
        if isinstance(installation.releases, Unknown)
        else _filter_cilium_releases(installation.releases)
    )
    config = installation.config if isinstance(installation.config, dict) else {}
    return {
        "releases": {
            str(each): f"{each.chart}, {each.status}, revision {each.revision}" for each in releases
        },
        CONFIG_MAP_NAME: {
            key: config.get(key, "not set") for key in (*_EXPECTED_CONFIG, _POD_POOL_KEY)
        },
    }


def _filter_cilium_releases(releases: tuple[HelmRelease, ...]) -> tuple[HelmRelease, ...]:
    return tuple(
        each for each in releases if _CILIUM_CHART.match(each.chart) or each.name == RELEASE_NAME
    )


def _check_helm_release(installation: CiliumInstallation, cluster: Cluster) -> Iterator[Finding]:
    if isinstance(installation.releases, Unknown):
        return
    found, pinned = (
        _filter_cilium_releases(installation.releases),
        cluster.versions.get(RELEASE_NAME),
    )
    helm = f"on {cluster.bastion.name}: helm"
    finding = partial(Finding, hint=f"{helm} list -A -a")
    if len(found) != 1:
        rows = [
            excerpt(f"{each} ({each.chart})")
            for each in found or installation.releases[:_MAX_LISTED_RELEASES]
        ]
        count = f"{len(found)} releases" if found else "no release"
        yield finding(f"Helm has {count} of Cilium", expected="must be 1", details=rows)
    for each in found:
        it = excerpt(str(each))
        if (each.namespace, each.name) != (SYSTEM_NAMESPACE, RELEASE_NAME):
            yield finding(
                f"Cilium is release {it}", expected=f"must be {SYSTEM_NAMESPACE}/{RELEASE_NAME}"
            )
        if each.status != "deployed":
            now = f"{it} is {excerpt(each.status)} at revision {excerpt(each.revision)}"
            look = f"{helm} -n {SYSTEM_NAMESPACE} history {RELEASE_NAME}"
            yield Finding(now, expected="must be deployed", hint=look)
        if pinned and each.chart != f"{RELEASE_NAME}-{pinned}":
            yield finding(
                f"{it} has chart {excerpt(each.chart)}", expected=f"must be {RELEASE_NAME}-{pinned}"
            )


def _check_config(installation: CiliumInstallation, cluster: Cluster) -> Iterator[Finding]:
    if installation.config is None:
        yield Finding(
            f"ConfigMap {SYSTEM_NAMESPACE}/{CONFIG_MAP_NAME} is not there",
            hint=_COMPARE_VALUES_HINT,
        )
    elif not isinstance(installation.config, Unknown):
        for key, wanted in (_EXPECTED_CONFIG | {_POD_POOL_KEY: str(cluster.network.pods)}).items():
            value = installation.config.get(key, "")
            # The pools are a list with blanks between them, which must have just the one.
            if (value.strip() if key == _POD_POOL_KEY else value) != wanted:
                told = excerpt(value) if key in installation.config else "not set"
                yield Finding(
                    f"{key} is {told}", expected=f"must be {wanted}", hint=_COMPARE_VALUES_HINT
                )
