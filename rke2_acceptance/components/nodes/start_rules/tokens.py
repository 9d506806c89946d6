"""Checks by their digests that the tokens in a node's configuration are the cluster's."""

from collections.abc import Generator, Mapping, Sequence
from typing import Any, Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.results import require_known
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR, adapt_command
from rke2_acceptance.common.findings.repairs import Edit, Effect
from rke2_acceptance.components.nodes.setting_keys import get_value
from rke2_acceptance.components.nodes.setting_values import TokenDigest, quote_value
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.components.nodes.tokens import PASSWD_PATH, SET_ASIDE_PATH, PasswdState, Tokens
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.cluster.queries.results import Unknown
lazy from rke2_acceptance.components.nodes.startup import StartupSettings

type ClusterTokens = Mapping[str, tuple[Node, TokenDigest] | Unknown]
"""The cluster's `token` and `agent-token`, each with a server that has stored it."""

PASSWD_ERROR: Final = '"cred/passwd newer than datastore"'
_KEYS: Final = ("token", "agent-token")


def read_cluster_tokens(ctx: Context, nodes: Sequence[Node]) -> Query[ClusterTokens]:
    """Return what the tokens of these nodes have to be compared with."""
    tokens = ctx.query(Tokens)
    servers = ctx.cluster.control_planes
    token, _, states, _ = yield (
        or_unknown(tokens.current.subquery(servers, "token")),
        or_unknown(tokens.current.subquery(servers, "agent-token")),
        {server: or_unknown(tokens.passwd_state.subquery(server)) for server in servers},
        # These are read again below, but then they need no round trips of their own.
        [or_unknown(tokens.configured.subquery(node, key)) for node in nodes for key in _KEYS],
    )
    # A server that has started with a new `agent-token` has stored one that the datastore lacks.
    intact = [server for server in servers if states[server] is PasswdState.INTACT]
    agent_token = yield or_unknown(tokens.current.subquery(intact or servers, "agent-token"))
    return {"token": token, "agent-token": agent_token}


def check_node_token(
    ctx: Context, cluster_tokens: ClusterTokens, node: Node, *, has_node_object: bool = True
) -> Generator[Any, Any]:
    """Yield a finding if the node's tokens would keep it from starting.

    The certificate of an agent logs it in only while the cluster has its Node.
    """
    tokens = ctx.query(Tokens)
    known = {key: require_known(result) for key, result in cluster_tokens.items()}
    startup = yield ctx.query(Startup).settings.subquery(node)
    token = yield tokens.configured.subquery(node, "token")
    digests = {key: digest for key, (_, digest) in known.items()}
    if token is None and _uses_stored_token(node, startup):
        token = yield tokens.stored.subquery(node, "token")
        if token and get_value(startup.values, "server"):
            observed = "it has `server` but no `token`, so it starts only while it has its data"
            yield Finding(observed, level=Level.WARN)
    is_server = node.role is Role.CONTROL_PLANE
    if finding := check_token(node, startup, token, digests):
        if finding.level is Level.FAIL:
            key = "token" if is_server else "agent-token"
            server, digest = known[key]
            name = "token" if digest.password == digests["token"].password else key
            finding = finding.copy_with(hint=advise_copy(ctx, startup, "token", server, name))
        if not is_server and has_node_object and _is_well_formed(token, digests["token"]):
            certificate = f"{DATA_DIR}/agent/client-kubelet.crt"
            if not (yield ctx.query(Startup).missing_paths.subquery(node, [certificate])):
                details = ["it starts only while it can log in with its certificate"]
                finding = finding.copy_with(level=Level.WARN, details=details)
        yield finding
    if is_server:
        yield from check_agent_token(ctx, node, startup, known)


def _is_well_formed(token: TokenDigest | None, current: TokenDigest) -> bool:
    """Return whether RKE2 gets as far as the login, which needs a token that names no other CA."""
    return token is not None and not token.is_malformed and not _names_other_ca(token, current)


def _names_other_ca(token: TokenDigest, current: TokenDigest) -> bool:
    """Return whether both tokens have the hash of a CA, and those differ."""
    return bool(token.authority and current.authority and token.authority != current.authority)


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
    if _names_other_ca(token, current["token"]):
        level = Level.WARN if node.runs_etcd else Level.FAIL
        return Finding("its token has the hash of another CA than the cluster's", level=level)
    return None


def check_agent_token(
    ctx: Context,
    node: Node,
    startup: StartupSettings,
    current: Mapping[str, tuple[Node, TokenDigest]],
) -> Generator[Any, Any]:
    """Yield a finding if the server has, or has started with, another token for the agents.

    Each start compares `cred/passwd` with the datastore's copy, and then rewrites only the file
    from the settings. A new `agent-token` therefore starts once, even if all servers have it.
    """
    tokens = ctx.query(Tokens)
    _, token = current["token"]
    source, expected = current["agent-token"]
    configured, state = yield (
        tokens.configured.subquery(node, "agent-token"),
        tokens.passwd_state.subquery(node),
    )
    password = (configured or token).password
    is_changed = password != expected.password
    if is_changed or state is PasswdState.MISSING:
        is_known = (yield tokens.passwd_state.subquery(source)) is PasswdState.INTACT
        if is_known and is_changed:
            if expected.password == token.password:
                hint = advise_removal(startup)
            else:
                hint = advise_copy(ctx, startup, "agent-token", source, "agent-token")
            yield _describe_wrong_agent_token(hint)
        elif not is_known and state is PasswdState.MISSING:
            yield from _check_token_taken_back(ctx, node, startup, password)
        elif not is_known:
            observed = "a restart will change its `agent-token`, and no server shows the cluster's"
            yield Finding(observed, level=Level.WARN)
    if state is PasswdState.REWRITTEN:
        move = f"sudo mv --backup=numbered {PASSWD_PATH} {DATA_DIR}/server/"
        advice = (
            "take back the change of `agent-token` or `token`, and run this before the restart, so "
            f"that RKE2 writes the cluster's copy:\n{adapt_command(ctx.cluster, node.name, move)}"
        )
        yield Finding(
            "it has started with other tokens than those in the datastore",
            details=[f"its next start would exit with {PASSWD_ERROR}"],
            hint=Fix(advice, Effect.HARMLESS),
        )


def _describe_wrong_agent_token(hint: Fix) -> Finding:
    """Return the failure of a server whose `agent-token` the datastore does not have."""
    details = [f"RKE2 would start at most once, and then exit with {PASSWD_ERROR}"]
    return Finding("its `agent-token` is not the cluster's", details=details, hint=hint)


def _check_token_taken_back(
    ctx: Context, node: Node, startup: StartupSettings, password: str
) -> Generator[Any, Any]:
    """Yield the finding for a server without `cred/passwd`, when no server has an intact one."""
    rejected = yield ctx.query(Tokens).set_aside.subquery(node)
    if rejected and rejected.password == password:
        key = _get_agent_token_key(startup)
        # The file keeps its time, so the next check notices if it was a rewritten one after all.
        move = adapt_command(ctx.cluster, node.name, f"sudo mv -n {SET_ASIDE_PATH} {PASSWD_PATH}")
        ending = f", or move the file back if this server never started with a change:\n{move}"
        hint = startup.advise(key, f"take back the change of `{key}`", ending)
        yield _describe_wrong_agent_token(hint)
    else:
        observed = "it has no `cred/passwd`, and no server shows the cluster's `agent-token`"
        details = [f"with another one, RKE2 would start once, and then exit with {PASSWD_ERROR}"]
        yield Finding(observed, details=details, level=Level.WARN)


def advise_removal(startup: StartupSettings) -> Fix:
    """Return the advice to remove a server's token for the agents."""
    key = _get_agent_token_key(startup)
    return startup.advise(key, f"remove `{key}`")


def _get_agent_token_key(startup: StartupSettings) -> str:
    """Return the setting from which a server takes its token for the agents."""
    return "agent-token-file" if get_value(startup.values, "agent-token-file") else "agent-token"


def advise_copy(ctx: Context, startup: StartupSettings, key: str, server: Node, name: str) -> Fix:
    """Return the advice to set the token `key` to the one that a server has stored as `name`."""
    command = adapt_command(ctx.cluster, server.name, f"sudo cat {DATA_DIR}/server/{name}")
    path = get_value(startup.values, f"{key}-file")
    place = quote_value(path) if path else f"`{key}` in RKE2's configuration"
    advice = f"set {place} to the output of this:\non {server.name}: {command}"
    return Fix(advice, Effect.HARMLESS, edits=Edit.SETTING)
