"""Checks of Cilium's installation: no other CNI came before it (E.1), and its release (E.7)."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Network, collapse_addresses
from typing import Any, Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries import commands
from rke2_acceptance.cluster.queries.finding_catalog import get_repair
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Hint,
    Level,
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
from rke2_acceptance.cluster.queries.kube.pods import parse_pods
from rke2_acceptance.cluster.queries.query import Observer, Query, Uncached, query
from rke2_acceptance.cluster.queries.requests import HostCommand, KubeGet
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    require_known,
    require_unique,
    value_or_unknown,
)
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.common.messages.text import join_abbreviated
from rke2_acceptance.components.cilium.agents import (
    OPERATOR,
    Agent,
    list_restart_steps,
    list_running_agents,
)
from rke2_acceptance.components.cilium.settings import (
    AgentSettings,
    CiliumSettings,
    check_agent_settings,
)
from rke2_acceptance.components.nodes.pins import PIN_CAUSE, format_pin_hint
from rke2_acceptance.components.pods.system_components import (
    CILIUM_AGENT,
    KUBE_PROXY,
    SYSTEM_NAMESPACE,
    check_one_ready_pod_per_node,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.kube.pods import PodList
lazy from rke2_acceptance.cluster.queries.kube.workloads import DaemonSet
lazy from rke2_acceptance.components.pods.rollouts import Rollout

PRE_INSTALL_GATE: Final = "E.1"
LAST_GATE_BEFORE_CILIUM: Final = "F6-2R"
"""The last gate before phase E.

It stops a server only if there is neither a CNI DaemonSet nor a CiliumNode. Running F6-3 again
invalidates its verdict.
"""

# Weave's other products are not CNIs, and Multus only calls the primary CNI.
_OTHER_CNI: Final = (
    r"(?:^|[-_./])(?:canal|flannel|calico|weave-?(?:net|kube|npc)|antrea|kube-router|kube-ovn|"
    r"ovn(?:kube)?|kindnetd?|romana|contiv|aws-node|amazon-k8s-cni|azure-cni)"
)
# This matches the name or the image of a CNI's agent, such as `rke2-canal` or `calico/node`.
_OTHER_CNI_AGENT = re.compile(
    rf"{_OTHER_CNI}(?:[-/](?:node|agent|ds|cni|vswitch|ubuntu|amd64|arm64))*$"
)
_RESEMBLES_OTHER_CNI = re.compile(rf"{_OTHER_CNI}(?:$|[-_./])")

RELEASE_NAME = "cilium"
CONFIG_MAP_NAME = "cilium-config"
_CILIUM_CHART = re.compile(r"cilium-v?[0-9]")
_POD_POOL_KEY: Final = "cluster-pool-ipv4-cidr"
_CLUSTER_POOL_MODE: Final = "cluster-pool"
_DEFAULT_NODE_MASK_SIZE: Final = 24
# Helm 3 hides some states by default, and Helm 4 has no `--all`. Both have these flags.
_LIST_ALL_RELEASES: Final = (
    "list -A --deployed --failed --pending --superseded --uninstalled --uninstalling"
)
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
    "it. Cilium's playbook refuses to run once Cilium is installed. Then restart the agents:",
    Effect.CHANGES_ETCD,
    Effect.STOPS,
    Effect.REPLACES_PODS,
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
        if (reason := _detect_other_cni(daemonset, _OTHER_CNI_AGENT))
    )


def list_possible_cni_warnings(daemonsets: Sequence[DaemonSet]) -> list[str]:
    """Return a warning for each DaemonSet whose name or image only resembles another CNI's."""
    return [
        f"check that DaemonSet {excerpt(str(daemonset))} is not another CNI: {excerpt(reason)}"
        for daemonset in daemonsets
        if (reason := _detect_other_cni(daemonset, _RESEMBLES_OTHER_CNI))
        and not _detect_other_cni(daemonset, _OTHER_CNI_AGENT)
    ]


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
            Hint("ask the person who installed it what ran before"),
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


def _detect_other_cni(daemonset: DaemonSet, pattern: re.Pattern[str]) -> str:
    """Return why the DaemonSet looks like another CNI, or "" if it does not."""
    if pattern.search(daemonset.name):
        return f"its name is {daemonset.name}"
    for image in daemonset.images:
        if pattern.search(_get_image_repository(image)):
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


def _build_helm_command(cluster: Cluster) -> str:
    """Return the start of a Helm command on the bastion."""
    kubeconfig = commands.get_kubeconfig_path(cluster)
    return f"KUBECONFIG={kubeconfig} {commands.get_tool_path(cluster, 'helm')}"


def build_cilium_config_request(cluster: Cluster) -> KubeGet:
    """Return the request for the options of a running Cilium."""
    path = f"/api/v1/namespaces/{SYSTEM_NAMESPACE}/configmaps/{CONFIG_MAP_NAME}"
    return KubeGet(path, cluster.limits.kubectl)


class CiliumRelease(Observer):
    """Queries for Cilium's Helm release and ConfigMap."""

    @query
    def installation(self) -> Query[CiliumInstallation]:
        """Return all Helm releases and Cilium's configuration. Either may be `Unknown`."""
        cluster = self.cluster
        command = f"{_build_helm_command(cluster)} {_LIST_ALL_RELEASES} -o json"
        timeout = cluster.limits.command + cluster.limits.kubectl
        helm_result, config = yield (
            HostCommand(cluster.admin_host, command, timeout),
            build_cilium_config_request(cluster),
        )
        releases = parse_or_unknown(helm_result, parse_helm_releases)
        return CiliumInstallation(
            releases,
            value_or_unknown(lambda: objects.parse_response_or_none(config, parse_cilium_config)),
        )

    @query
    def agent_settings(self) -> Query[dict[Agent, AgentSettings | Unknown]]:
        """Return the settings with which each running agent runs now."""
        # A rollout may have replaced the pods since the phase's batch.
        result = yield Uncached(objects.build_list_request(self.cluster, "/api/v1/pods"))
        agents = self.or_placeholder(
            lambda: list_running_agents(objects.parse_response(result, parse_pods).pods),
            [Agent("", "<each agent>")],
        )
        settings = self.observer_for(CiliumSettings).by_agent.subquery(agents)
        return dict((yield Uncached(settings)))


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
    """Parse the output of `helm list -o json`, which may be an empty list."""
    return require_unique(as_json(list[HelmRelease])(text), "a release", str)


def parse_cilium_config(text: str) -> dict[str, str]:
    """Parse the ConfigMap cilium-config and return its data."""
    config_map = parse_object(text, ConfigMap)
    if config_map.name != CONFIG_MAP_NAME:
        raise ParseError(f"it is not ConfigMap {CONFIG_MAP_NAME}")
    return config_map.data


def check_cilium_installation(installation: CiliumInstallation, cluster: Cluster) -> Findings:
    """Return a finding for each way in which Cilium's release or configuration is wrong.

    A release must have the pinned chart. Cilium must use VXLAN and addresses in the inventory's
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


def check_agents_use_config(
    agents: Mapping[Agent, AgentSettings | Unknown], installation: CiliumInstallation
) -> Findings:
    """Return a finding for each agent whose settings differ from cilium-config."""
    if not agents:
        message, hint = "no Cilium agent is running", Diagnose(CILIUM_AGENT.hint)
        return (Finding(message, level=Level.UNKNOWN, hint=hint, may_be_effect=True),)
    return tuple(check_agent_settings(agents, require_known(installation.config or {})))


def list_release_warnings(installation: CiliumInstallation) -> list[str]:
    """Return a warning if Helm has no record of a successful installation.

    Cilium may still work: Argo CD keeps no release, and `helm --wait` can give up too early.
    """
    if isinstance(installation.releases, Unknown) or installation.config is None:
        return []
    releases = _list_cilium_releases(installation)
    if not releases:
        return ["Helm has no release of Cilium, so Helm cannot upgrade or uninstall it"]
    return [
        f"revision {excerpt(release.revision)} of Helm's release {excerpt(str(release))} has "
        "failed; read its history before the next upgrade"
        for release in releases
        if release.status == "failed"
    ]


def check_agents_prove_installation(rollout: Rollout) -> Findings:
    """Return findings unless the agents are available and show the version that is installed."""
    hint = Diagnose(CILIUM_AGENT.hint)
    premise = "Helm has no deployed release of Cilium"
    agents = [daemonset for daemonset in rollout.daemonsets if daemonset.name == "cilium"]
    if not agents or agents[0].available < agents[0].desired:
        message = f"{premise}, and not all of its agents are available"
        return (Finding(message, hint=hint, may_be_effect=True),)
    if not rollout.versions:
        raise InconclusiveError(Finding(f"{premise}, and no agent shows its version", hint=hint))
    return ()


def summarize_cilium_installation(installation: CiliumInstallation) -> dict[str, Any]:
    """Return Cilium's releases and the checked configuration keys, for the apply log."""
    config = installation.config if isinstance(installation.config, dict) else {}
    address_key = _POD_POOL_KEY if _uses_cluster_pool(config) else "ipam"
    return {
        "releases": {
            str(release): f"{release.chart}, {release.status}, revision {release.revision}"
            for release in _list_cilium_releases(installation)
        },
        CONFIG_MAP_NAME: {
            key: config.get(key, "not set") for key in (*_EXPECTED_CONFIG, address_key)
        },
    }


def _list_cilium_releases(installation: CiliumInstallation) -> list[HelmRelease]:
    """Return the releases with Cilium's chart or name, without those that have been replaced."""
    if isinstance(installation.releases, Unknown):
        return []
    releases = [
        release
        for release in installation.releases
        if _CILIUM_CHART.match(release.chart) or release.name == RELEASE_NAME
    ]
    return [release for release in releases if release.status != "uninstalled"] or releases


def _check_helm_release(installation: CiliumInstallation, cluster: Cluster) -> Iterator[Finding]:
    """Yield findings for a release that is duplicated, misnamed, unfinished or not as pinned."""
    if isinstance(installation.releases, Unknown):
        return
    releases = _list_cilium_releases(installation)
    pinned = cluster.versions.get(RELEASE_NAME)
    helm = f"on {cluster.admin_host}: {_build_helm_command(cluster)}"
    build_finding = partial(Finding, hint=Diagnose(f"{helm} {_LIST_ALL_RELEASES}"))
    if len(releases) > 1:
        yield build_finding(
            f"Helm has {len(releases)} releases of Cilium",
            expected="expected 1",
            details=[excerpt(f"{release} ({release.chart})") for release in releases],
        )
    if not releases and installation.config is None:
        yield build_finding(
            "Helm has no release of Cilium", expected="expected 1", may_be_effect=True
        )
    for release in releases:
        name = excerpt(str(release))
        if (release.namespace, release.name) != (SYSTEM_NAMESPACE, RELEASE_NAME):
            yield build_finding(
                f"Cilium is release {name}", expected=f"expected {SYSTEM_NAMESPACE}/{RELEASE_NAME}"
            )
        if release.status not in {"deployed", "failed"}:
            message = f"{name} is {excerpt(release.status)} at revision {excerpt(release.revision)}"
            hint = f"{helm} -n {SYSTEM_NAMESPACE} history {RELEASE_NAME}"
            yield Finding(message, expected="expected deployed", hint=Diagnose(hint))
        if pinned and release.chart != f"{RELEASE_NAME}-{pinned}":
            version = release.chart.removeprefix(f"{RELEASE_NAME}-")
            yield Finding(
                f"{name} has chart {excerpt(release.chart)}",
                expected=f"expected {RELEASE_NAME}-{pinned} (versions.{RELEASE_NAME})",
                hint=format_pin_hint(
                    "install that chart", RELEASE_NAME, version, phases="phases E and D2"
                ),
                cause=PIN_CAUSE,
                code=FindingCode.VERSION_PIN,
            )


def _check_config(installation: CiliumInstallation, cluster: Cluster) -> Iterator[Finding]:
    """Yield a finding if cilium-config is missing, and for each key with a wrong value."""
    steps = (_CORRECT_VALUES, *list_restart_steps())
    if installation.config is None:
        yield Finding(
            f"ConfigMap {SYSTEM_NAMESPACE}/{CONFIG_MAP_NAME} does not exist",
            fix=steps,
            may_be_effect=True,
        )
    elif not isinstance(installation.config, Unknown):
        config = installation.config
        for key, expected in _EXPECTED_CONFIG.items():
            if key in _PARTS_BY_CONFIG_KEY and not cluster.has(_PARTS_BY_CONFIG_KEY[key]):
                continue
            if config.get(key) != expected:
                observed = _describe_setting(config, key)
                yield Finding(observed, expected=f"expected {expected}", fix=steps)
        # The other modes ignore the pool. E.6 checks the addresses that pods get in any mode.
        if _uses_cluster_pool(config):
            yield from _check_pod_pool(config, cluster)


def _uses_cluster_pool(config: Mapping[str, str]) -> bool:
    """Return whether Cilium takes the nodes' ranges from its own pool, which is the default."""
    return (config.get("ipam") or _CLUSTER_POOL_MODE) == _CLUSTER_POOL_MODE


def _describe_setting(config: Mapping[str, str], key: str) -> str:
    """Return a phrase with the value of a key in cilium-config."""
    return f"{key} is {excerpt(config[key]) if key in config else 'not set'}"


def _parse_pod_pools(config: Mapping[str, str]) -> set[IPv4Network]:
    """Return the ranges of Cilium's pool, or none if one of them is not a network."""
    entries = config.get(_POD_POOL_KEY, "").replace(",", " ").split()
    try:
        return {IPv4Network(entry, strict=False) for entry in entries}
    except ValueError:
        return set()


def list_pool_warnings(
    installation: CiliumInstallation,
    get_node_ranges: Callable[[], Mapping[str, Sequence[IPv4Network]]],
    cluster: Cluster,
) -> list[Finding]:
    """Return a warning if a pool that is smaller than the pod network lacks a node's range."""
    config = installation.config
    if not isinstance(config, dict) or not _uses_cluster_pool(config):
        return []
    pools = list(collapse_addresses(_parse_pod_pools(config)))
    if pools == [cluster.network.pods]:
        return []
    setting = _describe_setting(config, _POD_POOL_KEY)
    ranges = value_or_unknown(get_node_ranges)
    if isinstance(ranges, Unknown):
        message = f"{setting}, and the nodes' ranges could not be compared with that"
        return [Finding(message, details=[Finding(ranges.reason).observed], level=Level.WARN)]
    outside = [
        f"{cidr} of {excerpt(name)}"
        for name, cidrs in ranges.items()
        for cidr in cidrs
        if not any(cidr.subnet_of(pool) for pool in pools)
    ]
    if not outside:
        return []
    message = (
        f"{setting}, which lacks {join_abbreviated(outside)}; Cilium does not support changing an "
        "entry that is in use, so put the old one back and only add new ones"
    )
    return [Finding(message, level=Level.WARN)]


def _check_pod_pool(config: Mapping[str, str], cluster: Cluster) -> Iterator[Finding]:
    """Yield a finding unless the pool is inside the pod network and has a range for each node."""
    correct = Fix(
        f"Set `ipam.operator.clusterPoolIPv4PodCIDRList` in Cilium's values to ranges inside "
        f"{cluster.network.pods}, keeping any that is in use there. Upgrade the release, and "
        "restart the operator and the agents. E.6 shows how to replace a node's wrong range.",
        Effect.CHANGES_ETCD,
        Effect.STOPS,
        Effect.REPLACES_PODS,
    )
    steps = (correct, *list_restart_steps(workload=OPERATOR), *list_restart_steps())
    build_finding = partial(Finding, _describe_setting(config, _POD_POOL_KEY), fix=steps)
    pools = _parse_pod_pools(config)
    if not pools or not all(pool.subnet_of(cluster.network.pods) for pool in pools):
        yield build_finding(expected=f"expected ranges inside {cluster.network.pods}")
        return
    mask = config.get("cluster-pool-ipv4-mask-size", "")
    mask_size = int(mask) if re.fullmatch(r"[0-9]{1,2}", mask) else _DEFAULT_NODE_MASK_SIZE
    usable_pools = collapse_addresses(pool for pool in pools if pool.prefixlen <= mask_size)
    ranges = sum(2 ** (mask_size - pool.prefixlen) for pool in usable_pools)
    if ranges < len(cluster.nodes):
        yield build_finding(
            expected=f"expected room for a /{mask_size} on each of {len(cluster.nodes)} nodes"
        )
