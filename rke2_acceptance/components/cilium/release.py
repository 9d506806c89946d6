"""Checks of Cilium's installation: no other CNI came before it (E.1), and its release (E.7)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries import commands
from rke2_acceptance.cluster.queries.finding_catalog import get_repair
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    PermanentFinding,
    combine_findings,
)
from rke2_acceptance.cluster.queries.host.partial_results import (
    list_unknown_reasons,
    parse_or_unknown,
)
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.configuration import ConfigMap
from rke2_acceptance.cluster.queries.kube.model import parse_object
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import HostCommand, KubeGet
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    require_unique,
    value_or_unknown,
)
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.components.nodes.pins import PIN_CAUSE, format_pin_hint
from rke2_acceptance.components.pods.system_components import (
    CILIUM_AGENT,
    KUBE_PROXY,
    SYSTEM_NAMESPACE,
    check_one_ready_pod_per_node,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from rke2_acceptance.cluster.inventory.cluster import Cluster
    from rke2_acceptance.cluster.queries.kube.pods import PodList
    from rke2_acceptance.cluster.queries.kube.workloads import DaemonSet

PRE_INSTALL_GATE: Final = "E.1"
LAST_GATE_BEFORE_CILIUM: Final = "F6-2R"
"""The last gate before phase E.

It stops a server only if there is neither a CNI DaemonSet nor a CiliumNode. Running F6-3 again
invalidates its verdict.
"""

# This matches whole words of a name or an image path, such as `rke2-canal`, `calico/node` or
# `rancher/hardened-flannel`. Weave's other products are not CNIs.
_OTHER_CNI_NAMES = re.compile(
    r"(?:^|[-_./])(?:canal|flannel|calico|weave-?(?:net|kube|npc)|antrea|kube-router|kube-ovn|"
    r"ovn(?:kube)?|multus|kindnet|kindnetd|romana|contiv|aws-node|amazon-k8s-cni|azure-cni)"
    r"(?:$|[-_./])"
)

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
_PARTS_BY_CONFIG_KEY: Final = {
    "kube-proxy-replacement": Part.KUBE_PROXY,
    "enable-hubble": Part.HUBBLE,
}
"""The settings that are checked only if the cluster has a certain part."""
_CORRECT_VALUES: Final = Fix(
    "Correct kubernetes/cilium/values.yaml in a reviewed change, and upgrade the Helm release with "
    "it. Cilium's playbook refuses to run once Cilium is installed.",
    Effect.CHANGES_ETCD,
    Effect.STOPS,
)


def list_cilium_objects(daemonsets: Sequence[DaemonSet], pods: PodList) -> list[str]:
    """Return the names of the Cilium agent's DaemonSet and pods, if they exist."""
    daemonset_names = [
        f"DaemonSet {daemonset}" for daemonset in daemonsets if daemonset.name == "cilium"
    ]
    return daemonset_names + [f"pod {pod}" for pod in pods.pods if CILIUM_AGENT.label in pod.labels]


def check_no_other_cni(daemonsets: Sequence[DaemonSet]) -> Findings:
    """Return a finding for each DaemonSet whose name or image belongs to another CNI."""
    hint = "find out who installed it; RKE2 must have `cni: none` (B.8)"
    return tuple(
        PermanentFinding(
            f"DaemonSet {excerpt(str(daemonset))} is another CNI",
            details=[excerpt(reason)],
            diagnose=[hint],
            fix=[get_repair("H25.other-cni")],
        )
        for daemonset in daemonsets
        if (reason := _detect_other_cni(daemonset))
    )


def check_network_before_cilium(
    cilium_objects: list[str],
    pods: PodList,
    cluster: Cluster,
    verdicts: Mapping[str, Verdict],
    require_attestation: Callable[[], object],
) -> Findings:
    """Return findings unless kube-proxy ran on every server before Cilium.

    Once Cilium is installed, that can no longer be measured, so an earlier PASS of this gate
    counts. A PASS of the last gate before phase E also proves that there was no CNI; kube-proxy,
    which RKE2 still provides, is then checked now.

    Raises:
        InconclusiveError: Cilium is installed, neither gate passed before, and nobody has attested
            this gate.
    """
    if cilium_objects and _has_passed(verdicts, PRE_INSTALL_GATE):
        return ()
    if not cilium_objects or _has_passed(verdicts, LAST_GATE_BEFORE_CILIUM):
        if not cluster.has(Part.KUBE_PROXY):
            return ()
        return check_one_ready_pod_per_node(pods, KUBE_PROXY, cluster.control_planes)
    try:
        require_attestation()
    except InconclusiveError as error:
        message = (
            f"Cilium is installed already, and neither {PRE_INSTALL_GATE} nor "
            f"{LAST_GATE_BEFORE_CILIUM} passed before"
        )
        details, hint = (
            [excerpt(", ".join(cilium_objects))],
            "ask the person who installed it what ran before",
        )
        return combine_findings((), [Finding(message, details=details, hint=hint), str(error)])
    return ()


def describe_pre_install_evidence(
    cilium_objects: list[str], verdicts: Mapping[str, Verdict]
) -> str:
    """Describe the evidence that `check_network_before_cilium` relies on, for the apply log."""
    if not cilium_objects:
        return "measured: Cilium is not installed"
    if _has_passed(verdicts, PRE_INSTALL_GATE):
        return f"Cilium is installed; {PRE_INSTALL_GATE} passed before"
    if _has_passed(verdicts, LAST_GATE_BEFORE_CILIUM):
        return (
            f"Cilium is installed; at {LAST_GATE_BEFORE_CILIUM} there was no CNI, and "
            f"kube-proxy is running now"
        )
    return "Cilium is installed; an operator attested the earlier state"


def _has_passed(verdicts: Mapping[str, Verdict], gate: str) -> bool:
    """Return whether the gate's verdict is PASS. An attested gate does not count."""
    return verdicts.get(gate) is Verdict.PASS


def _detect_other_cni(daemonset: DaemonSet) -> str:
    """Return why the DaemonSet looks like another CNI, or "" if it does not."""
    if _OTHER_CNI_NAMES.search(daemonset.name):
        return f"its name is {daemonset.name}"
    for image in daemonset.images:
        if _OTHER_CNI_NAMES.search(_get_image_repository(image)):
            return f"its image is {image}"
    return ""


def _get_image_repository(image: str) -> str:
    """Return the image's path without registry, tag and digest."""
    path = image.partition("@")[0]
    registry, slash, rest = path.partition("/")
    if slash and ("." in registry or ":" in registry):
        path = rest
    parent, slash, name = path.rpartition("/")
    return parent + slash + name.partition(":")[0]


class CiliumRelease(Observer):
    """Queries for Cilium's Helm release and ConfigMap."""

    @query
    def installation(self) -> Query[CiliumInstallation]:
        """Return all Helm releases and Cilium's configuration. Either may be `Unknown`."""
        cluster, timeout = self.cluster, self.cluster.limits.kubectl
        helm = (
            f"KUBECONFIG={commands.get_kubeconfig_path(cluster)} "
            f"{commands.get_tool_path(cluster, 'helm')} list -A -a"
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

    There must be one deployed release of the pinned chart. It must use VXLAN and the inventory's
    pod network. If the cluster has those parts, it must keep kube-proxy and enable Hubble.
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
        yield build_finding(
            f"Helm has {count} of Cilium",
            expected="expected 1",
            details=details,
            may_be_effect=not releases,
        )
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
            version = release.chart.removeprefix(f"{RELEASE_NAME}-")
            yield Finding(
                f"{name} has chart {excerpt(release.chart)}",
                expected=f"expected {RELEASE_NAME}-{pinned} (versions.{RELEASE_NAME})",
                hint=format_pin_hint("install that chart", RELEASE_NAME, version),
                cause=PIN_CAUSE,
                code=FindingCode.VERSION_PIN,
            )


def _check_config(installation: CiliumInstallation, cluster: Cluster) -> Iterator[Finding]:
    """Yield a finding if cilium-config is missing, and for each key with a wrong value."""
    if installation.config is None:
        yield Finding(
            f"ConfigMap {SYSTEM_NAMESPACE}/{CONFIG_MAP_NAME} does not exist",
            hint=_CORRECT_VALUES,
            may_be_effect=True,
        )
    elif not isinstance(installation.config, Unknown):
        for key, expected in (
            _EXPECTED_CONFIG | {_POD_POOL_KEY: str(cluster.network.pods)}
        ).items():
            if key in _PARTS_BY_CONFIG_KEY and not cluster.has(_PARTS_BY_CONFIG_KEY[key]):
                continue
            value = installation.config.get(key, "")
            # The pool key is a space-separated list, which must have exactly one entry.
            if (value.strip() if key == _POD_POOL_KEY else value) != expected:
                observed = excerpt(value) if key in installation.config else "not set"
                yield Finding(
                    f"{key} is {observed}",
                    expected=f"expected {expected}",
                    hint=get_repair("H25.pod-cidr") if key == _POD_POOL_KEY else _CORRECT_VALUES,
                )
