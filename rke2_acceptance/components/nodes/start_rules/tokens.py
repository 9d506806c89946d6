"""Checks by their digests that the tokens in a node's configuration are the cluster's."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.results import require_known
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR, adapt_command
from rke2_acceptance.common.findings.repairs import Edit, Effect
from rke2_acceptance.components.nodes.setting_keys import get_value
from rke2_acceptance.components.nodes.setting_values import TokenDigest, quote_value
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.components.nodes.tokens import Tokens

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping, Sequence

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.cluster.queries.context import Context
    from rke2_acceptance.cluster.queries.query import Query
    from rke2_acceptance.cluster.queries.results import Unknown
    from rke2_acceptance.components.nodes.startup import StartupSettings


@dataclass(frozen=True, slots=True)
class ClusterTokens:
    """The cluster's `token` and `agent-token`, and the `agent-token` in each server's settings."""

    current: Mapping[str, tuple[Node, TokenDigest] | Unknown]
    agent_tokens: Mapping[Node, TokenDigest | Unknown | None]


def read_cluster_tokens(ctx: Context, nodes: Sequence[Node]) -> Query[ClusterTokens]:
    """Return what the tokens of these nodes have to be compared with."""
    tokens = ctx.query(Tokens)
    servers = ctx.cluster.control_planes
    peers = servers if any(node.role is Role.CONTROL_PLANE for node in nodes) else ()
    current, agent_tokens, _ = yield (
        {
            key: or_unknown(tokens.current.subquery(servers, key))
            for key in ("token", "agent-token")
        },
        {node: or_unknown(tokens.configured.subquery(node, "agent-token")) for node in peers},
        # These are read again below, but then they need no round trips of their own.
        [or_unknown(tokens.configured.subquery(node, "token")) for node in nodes],
    )

    return ClusterTokens(current, agent_tokens)


def check_node_token(
    ctx: Context, cluster_tokens: ClusterTokens, node: Node
) -> Generator[Any, Any]:
    """Yield a finding if the cluster would reject the node at its next start."""
    tokens = ctx.query(Tokens)
    agent_tokens = cluster_tokens.agent_tokens
    known = {key: require_known(result) for key, result in cluster_tokens.current.items()}
    startup = yield ctx.query(Startup).settings.subquery(node)
    advise = partial(_build_advice, ctx, startup, known)
    token = yield tokens.configured.subquery(node, "token")
    digests = {key: digest for key, (_, digest) in known.items()}
    if token is None and _uses_stored_token(node, startup):
        token = yield tokens.stored.subquery(node, "token")
        if token and get_value(startup.values, "server"):
            observed = "it has `server` but no `token`, so it starts only while it has its data"
            yield Finding(observed, level=Level.WARN)
    if finding := check_token(node, startup, token, digests):
        key = "token" if node.role is Role.CONTROL_PLANE else "agent-token"
        yield finding if finding.level is Level.WARN else finding.copy_with(hint=advise(key))
    if node in agent_tokens and (finding := _check_agent_token(node, agent_tokens, digests)):
        yield finding


def _uses_stored_token(node: Node, startup: StartupSettings) -> bool:
    """Return whether a node without a `token` reads the one in its data directory."""
    if node.role is not Role.CONTROL_PLANE or get_value(startup.values, "token-file"):
        return False
    # A server without etcd has to log in to `server` at every start.
    return node.runs_etcd or not get_value(startup.values, "server")


def check_token(
    node: Node,
    startup: StartupSettings,
    token: TokenDigest | None,
    current: Mapping[str, TokenDigest],
) -> Finding | None:
    """Return a finding unless the node's token is one that the cluster accepts for its role."""
    is_server = node.role is Role.CONTROL_PLANE
    if token is None:
        if path := get_value(startup.values, "token-file"):
            return Finding(f"its `token-file`, {quote_value(path)}, is missing or empty")
        return Finding("it has no token with which to join the cluster")
    accepted = [current["token"]] if is_server else current.values()
    is_known = token.password in {digest.password for digest in accepted}
    # A bootstrap token expires by design, and the agent then uses its certificate.
    if not is_known and (is_server or not token.is_bootstrap):
        return Finding(f"its token is not the cluster's{' server token' if is_server else ''}")
    authority = current["token"].authority
    if token.authority and authority and token.authority != authority:
        level = Level.WARN if node.runs_etcd else Level.FAIL
        return Finding("its token has the hash of another CA than the cluster's", level=level)
    return None


def _check_agent_token(
    node: Node,
    configured: Mapping[Node, TokenDigest | Unknown | None],
    current: Mapping[str, TokenDigest],
) -> Finding | None:
    """Return a finding if the server would expect another token from agents than it does now."""
    passwords = {
        server: (token or current["token"]).password
        for server, token in configured.items()
        if token is None or isinstance(token, TokenDigest)
    }
    require_known(configured[node])
    if passwords[node] == current["agent-token"].password:
        return None
    if len(set(passwords.values())) == 1:
        observed = "a restart will change its `agent-token`, so the agents will need the new one"
        return Finding(observed, level=Level.WARN)
    return Finding(
        "its `agent-token` is neither the cluster's nor that of all other servers",
        hint=Fix(
            "give every server the same `agent-token`, or none", Effect.HARMLESS, edits=Edit.SETTING
        ),
    )


def _build_advice(
    ctx: Context,
    startup: StartupSettings,
    current: Mapping[str, tuple[Node, TokenDigest]],
    key: str,
) -> Fix:
    """Return the advice to copy the cluster's `token` or `agent-token` to the node."""
    server, digest = current[key]
    name = "token" if digest.password == current["token"][1].password else key
    command = adapt_command(ctx.cluster, server.name, f"sudo cat {DATA_DIR}/server/{name}")
    path = get_value(startup.values, "token-file")
    place = quote_value(path) if path else "`token` in RKE2's configuration"
    advice = f"set {place} to the output of this:\non {server.name}: {command}"
    return Fix(advice, Effect.HARMLESS, edits=Edit.SETTING)
