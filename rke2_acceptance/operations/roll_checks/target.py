"""Checks that an upgrade's target can be reached, and that it removes no API that is in use."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, Level, combine_findings
from rke2_acceptance.cluster.queries.host.clocks import build_clock_request, read_clock_skew
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_success,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_age, format_first_names, sanitize
from rke2_acceptance.components.etcd.status import EtcdStatus
from rke2_acceptance.components.nodes.api import build_local_readyz_command
from rke2_acceptance.procedures.rolls.releases import EtcdUpgrade, EtcdVersion, load_releases
from rke2_acceptance.procedures.rolls.version import Rke2Version
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext

_MAX_LISTED_NODES: Final = 5
_MAX_NAME_LENGTH: Final = 253

_DEPRECATED: Final = "apiserver_requested_deprecated_apis"
_START_TIME: Final = "process_start_time_seconds"
_START_SAMPLE: Final = re.compile(rf"(?m)^{_START_TIME} (\d{{1,11}}(?:\.\d+)?(?:e\+0?\d)?)$")
_LABEL: Final = re.compile(r'(\w+)="([\w.-]{0,253})"', re.ASCII)


def get_target(roll: RollContext) -> Rke2Version:
    """Return the version to which the upgrade leads."""
    assert roll.state.target is not None
    return Rke2Version.parse(roll.state.target)


def record_versions(roll: RollContext) -> Query[Findings]:
    """Record the version of each node, and keep those from the start with the roll."""
    registered = yield roll.query(Nodes).via_api.subquery()
    roll.facts["versions"] = {node.name: node.kubelet for node in registered.nodes}
    if roll.is_opening:
        roll.saved["versions"] = roll.facts["versions"]
    return ()


def check_target(roll: RollContext) -> Query[Findings]:
    """Return findings if the target is not newer, would downgrade a node or skips a minor."""
    versions = yield from _read_versions(roll)
    target = get_target(roll)
    running = " and ".join(map(str, sorted(set(versions.values()))))
    roll.facts["observed"] = f"The nodes run {running}, and the target is {target}."
    path = []
    if target.minor > min(versions.values()).minor + 1:
        path = yield from read_path(roll)
    return tuple(_check_target(target, versions, is_opening=roll.is_opening, path=path))


def _check_target(
    target: Rke2Version,
    versions: Mapping[str, Rke2Version],
    *,
    is_opening: bool,
    path: Sequence[str] = (),
) -> Iterator[Finding]:
    """Yield the reasons why nodes with these versions must not be upgraded to the target."""
    oldest, newest = min(versions.values()), max(versions.values())
    if newest > target:
        yield Finding(
            f"{target} would be a downgrade",
            details=_describe({name: old for name, old in versions.items() if old > target}),
            hint=Fix(f"choose {newest} or a later version for --to"),
            cause="downgrade",
        )
    elif oldest == target and is_opening:
        yield Finding(
            f"every node already runs {target}",
            expected="expected a newer target",
            hint=Fix("choose a later version for --to"),
        )
    if (target.major, target.minor) > (oldest.major, oldest.minor + 1):
        step = f"v{oldest.major}.{oldest.minor + 1}"
        behind = {name: old for name, old in versions.items() if old.minor == oldest.minor}
        # A roll to the next minor would be refused as a downgrade of the newer nodes.
        needs_manual_step = newest.minor > oldest.minor + 1
        scope = "these nodes by hand" if needs_manual_step else "the cluster"
        advice = f"first upgrade {scope} to the latest public {step} release"
        if len(path) > 1 and not needs_manual_step:
            advice = format_path_advice(path)
        yield Finding(
            f"{target} skips the minor version {step}",
            details=_describe(behind),
            hint=Fix(advice),
            cause="skipped minor version",
        )


def check_skew(roll: RollContext) -> Query[Findings]:
    """Return a finding for each agent whose minor version is newer than an API server's."""
    versions = yield from _read_versions(roll)
    oldest = min((node.name for node in roll.cluster.api_servers), key=versions.__getitem__)
    roll.facts["versions"] = {name: str(version) for name, version in versions.items()}
    return tuple(
        Finding(
            f"{node.name} runs {versions[node.name]}, which is an unsupported version skew",
            where=node.name,
            expected="expected no newer minor version than the API servers have",
            details=[f"{oldest} runs {versions[oldest]}"],
            hint=Fix("find out why the agent went first; upgrading the servers ends the skew"),
            cause="version skew",
        )
        for node in roll.cluster.workers
        if versions[node.name].minor > versions[oldest].minor
    )


def check_release_known(roll: RollContext) -> Iterator[Finding]:
    """Yield a finding for a target that is newer than the suite's data. A patch only warns."""
    releases = load_releases()
    target = get_target(roll)
    newest = releases.newest
    latest = releases.find_latest(target.minor)
    # Even a patch can bring a new minor version of etcd, as v1.33.11 did.
    assumption = f"its etcd is assumed to be {releases.get_etcd(target)}"
    advice = "check that in its release notes"
    if (target.major, target.minor) > (newest.major, newest.minor):
        yield Finding(
            f"the suite knows RKE2 only up to {newest}, so it cannot tell what {target} requires",
            hint=Fix("update rke2-acceptance, or read the release notes of RKE2 and of Kubernetes"),
        )
    elif releases.is_prime_only(target):
        observed = f"only customers of Rancher Prime can download {target}"
        yield Finding(f"{observed}; the last public release is {latest}", level=Level.WARN)
    elif latest and target > latest:
        observed = f"{target} is newer than {latest}, the last release of it that the suite knows"
        yield Finding(f"{observed}; {assumption}, so {advice}", level=Level.WARN)
    elif not releases.is_listed(target):
        roll.note(f"The suite does not know {target}; {assumption}, so {advice}.")


def check_etcd_version(roll: RollContext) -> Query[Findings]:
    """Return a finding for the etcd members that are too old for the target's etcd."""
    reported, reasons = yield from read_etcd_versions(roll)
    roll.facts["etcd_versions"] = {name: str(version) for name, version in reported.items()}
    releases = load_releases()
    target = get_target(roll)
    wanted = releases.get_etcd(target)
    if wanted < releases.etcd_upgrades[0].to:
        return ()
    too_old: dict[tuple[EtcdVersion, EtcdUpgrade], list[str]] = {}
    unknown: list[str] = []
    for node in roll.cluster.etcd_nodes:
        if (version := reported.get(node.name)) is None:
            unknown += reasons or [Finding("etcd does not report its version", where=node.name)]
        elif upgrade := releases.find_unmet_upgrade(version, target):
            too_old.setdefault((version, upgrade), []).append(node.name)
    if not too_old:
        return combine_findings((), unknown)
    path = yield or_unknown(read_path(roll))
    advice = "first upgrade to a release that has such an etcd"
    if not isinstance(path, Unknown) and len(path) > 1:
        advice = format_path_advice(path)
    return tuple(
        Finding(
            f"etcd is {version}",
            where=", ".join(names),
            expected=(
                f"expected {upgrade.requires} or later before etcd {upgrade.to.series}; "
                f"{target} has etcd {wanted.series}"
            ),
            hint=Fix(advice),
            cause=f"etcd is too old for {upgrade.to.series}",
        )
        for (version, upgrade), names in too_old.items()
    )


def read_etcd_versions(roll: RollContext) -> Query[tuple[dict[str, EtcdVersion], list[str]]]:
    """Return the version of each member that reports one, and why others could not be asked."""
    if not roll.cluster.etcd_nodes:
        return {}, []
    views = yield roll.query(EtcdStatus).via_all_servers.subquery()
    versions = {}
    reasons = []
    for status in (view.cluster_status for view in views):
        if isinstance(status, Unknown):
            reasons.append(status.reason)
            continue
        for member in status.statuses:
            name = status.find_server_name(member.endpoint, roll.cluster)
            with suppress(ValueError):
                versions[name] = EtcdVersion.parse(member.version)
    return versions, reasons


def read_path(roll: RollContext) -> Query[list[str]]:
    """Return the releases that lead from the oldest node's version to the target."""
    versions, (etcd_versions, _) = yield _read_versions(roll), read_etcd_versions(roll)
    releases = load_releases()
    current = min(versions.values())
    presumed = releases.get_etcd(current) if roll.cluster.etcd_nodes else None
    etcd = min(etcd_versions.values(), default=presumed)
    return releases.plan_path(current, get_target(roll), etcd)


def format_path_advice(path: Sequence[str]) -> str:
    """Return the advice to take these releases in turn."""
    return f"upgrade the cluster to {', then to '.join(path)}, with one roll for each"


def describe_versions(roll: RollContext) -> Query[list[str]]:
    """Return sentences about the current versions, and about the target or else the choices."""
    versions, (etcd_versions, _) = yield _read_versions(roll), read_etcd_versions(roll)
    sentences = [f"RKE2 {line}." for line in _describe(versions)]
    if etcd_versions:
        sentences.append(f"etcd is {' and '.join(map(str, sorted(set(etcd_versions.values()))))}.")
    current = min(versions.values())
    if roll.state.target is None:
        known = map(load_releases().find_latest, (current.minor, current.minor + 1))
        if newer := [f"--to={release}" for release in known if release and release > current]:
            sentences.append(f"To check a target as well, add {' or '.join(newer)}, for example.")
    elif get_target(roll) > current:
        path = yield from read_path(roll)
        sentences.append(f"The path is {' -> '.join([str(current), *path])}.")
    return sentences


def _read_versions(roll: RollContext) -> Query[dict[str, Rke2Version]]:
    """Return the version of each node's kubelet, or raise if a node does not report one."""
    registered = yield roll.query(Nodes).via_api.subquery()
    reported = dict.fromkeys((node.name for node in roll.cluster.nodes), "")
    # A skipped server still limits the target, because it may return with its old API server.
    reported |= {
        node.name: node.kubelet
        for node in registered.nodes
        if node.name not in roll.state.skipped or node.runs_api_server
    }
    versions = {}
    for name, text in reported.items():
        try:
            versions[name] = Rke2Version.parse(text)
        except ValueError:
            finding = Finding(
                f"its RKE2 version is not known: the API reports {excerpt(text)}",
                where=sanitize(name, _MAX_NAME_LENGTH),
                hint=Diagnose("kubectl get nodes"),
            )
            raise InconclusiveError(finding) from None
    return versions


def _describe(versions: Mapping[str, Rke2Version]) -> list[str]:
    """Return a line for each version that names the nodes which run it."""
    names: dict[Rke2Version, list[str]] = {}
    for name, version in versions.items():
        names.setdefault(version, []).append(sanitize(name, _MAX_NAME_LENGTH))
    return [
        f"{version} runs on {format_first_names(names[version], _MAX_LISTED_NODES)}"
        for version in sorted(names)
    ]


@dataclass(frozen=True, slots=True)
class ApiMetrics:
    """What one API server has recorded since it started.

    Attributes:
        started: When it started, in epoch seconds.
        removals: The release that removes each deprecated API that was requested, by the API's
            name, such as `flowschemas.v1beta3.flowcontrol.apiserver.k8s.io`.
    """

    started: float
    removals: dict[str, tuple[int, int]]


def parse_api_metrics(text: str) -> ApiMetrics:
    """Parse the two metrics. The start time comes later, so it shows that nothing was cut off."""
    if (start := _START_SAMPLE.search(text)) is None:
        raise ParseError(f"there is no {_START_TIME}")
    removals = {}
    for sample in re.findall(rf"(?m)^{_DEPRECATED}\{{(.*)\}} [1-9]", text):
        labels = dict(_LABEL.findall(sample))
        if release := re.fullmatch(r"(\d{1,4})\.(\d{1,4})", labels.get("removed_release", "")):
            name = ".".join(filter(None, map(labels.get, ("resource", "version", "group"))))
            removals[name] = int(release[1]), int(release[2])
    return ApiMetrics(float(start[1]), removals)


def read_api_metrics(cluster: Cluster, node: Node) -> Query[tuple[ApiMetrics, float]]:
    """Return a server's metrics, with the start time on the workstation's clock, and its uptime."""
    # The metrics are megabytes, which a busy server does not send as fast as its readiness.
    timeout = f"--max-time {cluster.limits.command:g}"
    path = f"/metrics {timeout} | grep -E '^({_DEPRECATED}|{_START_TIME})'"
    result, clock = yield (
        build_local_readyz_command(cluster, node.name, path),
        build_clock_request(cluster, node.name),
    )
    metrics = parse_stdout(require_success(result), parse_api_metrics)
    started = metrics.started - read_clock_skew(clock).ahead
    return replace(metrics, started=started), max(0, result.at.timestamp() - started)


def check_removed_apis(roll: RollContext) -> Query[Findings]:
    """Return a finding for each API that the target removes and that a client has requested."""
    cluster, target = roll.cluster, get_target(roll)
    results = yield {
        node.name: or_unknown(read_api_metrics(cluster, node)) for node in cluster.api_servers
    }
    uptimes, unknown, users = {}, [], dict[tuple[str, tuple[int, int]], list[str]]()
    for name, result in results.items():
        if isinstance(result, Unknown):
            unknown.append(result.reason)
            continue
        metrics, uptime = result
        uptimes[name] = format_age(uptime)
        for api, release in metrics.removals.items():
            if release <= (target.major, target.minor):
                users.setdefault((api, release), []).append(name)
    roll.facts["api_server_uptimes"] = uptimes
    if uptimes:
        periods = ", ".join(f"{name} {uptime}" for name, uptime in uptimes.items())
        roll.note(f"Requests for removed APIs are known only since each server's start: {periods}.")
    hint = Fix(
        "move its clients to a newer API version; an audit log marks them with k8s.io/deprecated\n"
        "a server reports the request until it restarts, so accept this once they have moved"
    )
    findings = (
        Finding(
            f"{api} is in use, and Kubernetes {major}.{minor} removes it",
            where=api,
            details=[f"requested on {name} in its uptime of {uptimes[name]}" for name in names],
            hint=hint,
        )
        for (api, (major, minor)), names in users.items()
    )
    return combine_findings(roll.drop_accepted(findings), unknown)
