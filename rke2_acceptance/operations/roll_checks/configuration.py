"""Compares RKE2's configuration files with the running process, or with the cluster to join."""

from collections.abc import Iterator
from functools import partial
from ipaddress import ip_network

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.parts import DEFAULT_POD_RANGE, DEFAULT_SERVICE_RANGE, Part
from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, Level
from rke2_acceptance.cluster.queries.host.units import get_rke2_unit_name
from rke2_acceptance.cluster.queries.kube.nodes import (
    ARGUMENTS_ANNOTATION,
    Nodes,
    parse_node_arguments,
)
from rke2_acceptance.cluster.queries.results import ParseError, excerpt
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.repairs import Edit, Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.rke2_config import (
    CONFIG_PATH,
)
from rke2_acceptance.components.nodes.setting_keys import get_long_key, is_credential
from rke2_acceptance.components.nodes.setting_values import quote_value, reduce_settings
from rke2_acceptance.components.nodes.start_rules.each_node import check_nodes
from rke2_acceptance.components.nodes.start_rules.server_url import check_join_url
from rke2_acceptance.components.nodes.start_rules.shared_settings import (
    ServerSettings,
    check_shared_settings,
)
from rke2_acceptance.components.nodes.start_rules.tokens import check_agent_token
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.components.nodes.tokens import Tokens
from rke2_acceptance.operations.disruption.settings import get_running_settings
from rke2_acceptance.operations.roll_checks.maintenance import find_peer, format_advice
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues
lazy from rke2_acceptance.operations.roll_checks.context import RollContext


def check_arguments(roll: RollContext) -> Query[Findings]:
    """Return a finding for each setting that differs between the files and the running RKE2."""
    node, unit = roll.node, get_rke2_unit_name(roll.node)
    startup, registered = yield (
        roll.query(Startup).settings.subquery(node),
        roll.query(Nodes).node_object.subquery(node),
    )
    settings = startup.file_values
    try:
        annotation = registered and registered.get_annotation(ARGUMENTS_ANNOTATION)
        arguments = parse_node_arguments(annotation or "")
    except ParseError:
        observed = f"its Node has no readable annotation {ARGUMENTS_ANNOTATION}"
        raise InconclusiveError(Finding(observed, where=node.name)) from None
    running = reduce_settings({get_long_key(key): values for key, values in arguments.items()})
    restart = format_advice(roll.cluster, node, f"sudo systemctl restart {unit} --no-block")
    return tuple(
        Finding(
            f"{node.name} does not run with the {excerpt(key)} of its configuration files",
            where=node.name,
            details=[f"compare {CONFIG_PATH} and config.yaml.d with {ARGUMENTS_ANNOTATION}"],
            hint=Fix(
                f"if RKE2 does not know the key, remove it; otherwise {restart}", Effect.STOPS_NODE
            ),
        )
        for key in sorted((settings.keys() | running.keys()) - startup.unit.flags.keys())
        if not is_credential(key)
        and list(filter(None, settings.get(key, ()))) != list(filter(None, running.get(key, ())))
    )


def check_join_settings(roll: RollContext) -> Query[Findings]:
    """Return findings unless the rebuilt node is configured to join this cluster."""
    startup = yield roll.query(Startup).settings.subquery(roll.node)
    settings: ConfigValues = startup.values
    about_url = check_join_url(roll.cluster, roll.node, startup, find_peer(roll))
    findings = [Finding(finding, where=roll.node.name) for finding in about_url]
    if roll.node.role is Role.CONTROL_PLANE:
        findings += _check_server_settings(roll, settings)
    has_failure = any(finding.level is Level.FAIL for finding in findings)
    if roll.node.role is Role.CONTROL_PLANE and not has_failure:
        findings += yield from _check_fits_other_servers(roll)
    return tuple(findings)


def _check_fits_other_servers(roll: RollContext) -> Query[list[Finding]]:
    """Return a finding for each shared setting that the other servers run with another value of."""
    node = roll.node
    startup, registered = yield (
        roll.query(Startup).settings.subquery(node),
        roll.query(Nodes).via_api.subquery(),
    )
    by_name = {found.name: found for found in registered.nodes}
    peers = [server for server in roll.cluster.control_planes if server != node]
    running = {peer: get_running_settings(by_name, peer) for peer in peers}
    versions = [by_name[peer.name].kubelet for peer in peers if peer.name in by_name]
    findings = check_shared_settings(node, startup, ServerSettings({}, running, versions))
    return [Finding(finding, where=node.name) for finding in findings]


def _check_server_settings(roll: RollContext, settings: ConfigValues) -> Iterator[Finding]:
    """Yield a finding for each range, the domain and each role that differs from the inventory."""
    node, network = roll.node, roll.cluster.network
    defaults_and_expected: dict[str, tuple[str, list[object]]] = {
        "cluster-cidr": (DEFAULT_POD_RANGE, [network.pods, network.pods_v6]),
        "service-cidr": (DEFAULT_SERVICE_RANGE, [network.services, network.services_v6]),
        "cluster-domain": ("cluster.local", [network.domain]),
        "disable-apiserver": ("false", ["false" if node.runs_api_server else "true"]),
    }
    if roll.cluster.has(Part.ETCD):
        defaults_and_expected["disable-etcd"] = "false", ["false" if node.runs_etcd else "true"]
    for key, (default, values) in defaults_and_expected.items():
        observed, expected = ",".join(settings.get(key, ())) or default, list(filter(None, values))
        if set(map(_normalize, observed.split(","))) != set(map(str, expected)):
            yield Finding(
                f"its `{key}` is {quote_value(observed)}",
                where=node.name,
                expected=f"expected {','.join(map(str, expected))}",
                hint=Fix(f"do not start RKE2 yet; first correct {CONFIG_PATH} on {node.name}"),
            )


def _normalize(value: str) -> str:
    """Return an address range in its canonical form, and any other value in lower case."""
    try:
        return str(ip_network(value.strip(), strict=False))
    except ValueError:
        return value.lower()


def check_join_token(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the rebuilt node has a token of this cluster."""
    node = roll.node
    tokens = roll.query(Tokens)
    peers = [
        server for server in roll.cluster.control_planes if server.name not in roll.state.nodes
    ]
    keys = ("token", "agent-token")
    token, *current = yield [
        tokens.configured.subquery(node, "token"),
        *(tokens.current.subquery(peers, key) for key in keys),
    ]
    is_server = node.role is Role.CONTROL_PLANE
    accepted = current[:1] if is_server else current
    if token and token.password in {digest.password for _, digest in accepted}:
        if not is_server:
            return ()
        # A server joins with any `agent-token`, and exits at the start after that.
        startup = yield roll.query(Startup).settings.subquery(node)
        by_key = dict(zip(keys, current, strict=True))
        check = partial(check_agent_token, roll, startup=startup, current=by_key)
        return (yield from check_nodes([node], check))
    observed = "has a token that is not this cluster's" if token else "has no token"
    source = format_advice(roll.cluster, accepted[0][0], f"sudo cat {DATA_DIR}/server/token")
    hint = Fix(
        f"set `token` in {CONFIG_PATH} on {node.name} to the output of this:\n{source}",
        edits=Edit.SETTING,
    )
    return (Finding(f"its configuration {observed}", where=node.name, hint=hint),)
