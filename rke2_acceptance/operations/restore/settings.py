"""Decides whether a node's `server` and token let it join the restored cluster. This is pure."""

import re
from collections.abc import Iterator
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.operations.restore import scripts
from rke2_acceptance.operations.restore.actions import NodeCommand
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.state import NodeState

_SERVER_URL: Final = re.compile(
    r"https://(?:(\w[\w.-]*)|\[([0-9a-fA-F:.]+)\])(?::(\d{1,5}))?/?", re.ASCII
)


def get_probe_target(url: str) -> str:
    """Return `ADDRESS/PORT` for a value of `server`, or "" unless it is safe in a command."""
    match = _SERVER_URL.fullmatch(url)
    return f"{match[1] or match[2]}/{match[3] or 443}" if match else ""


def list_corrections(cluster: Cluster, attempt: Attempt, state: NodeState) -> list[NodeCommand]:
    """Return the commands that correct a server's `server`, and any node's token."""
    commands = []
    if state.is_server and not _has_right_server(cluster, attempt, state):
        commands.append(NodeCommand(state.name, "set-server"))
    if not _has_right_token(attempt, state):
        commands.append(NodeCommand(state.name, "set-token"))
    return commands


def check_correctable(cluster: Cluster, attempt: Attempt, state: NodeState) -> Iterator[Finding]:
    """Yield a finding for each setting that those commands cannot correct."""
    if state.settings.error:
        yield Finding(state.settings.error, level=Level.UNKNOWN)
        return
    origin = state.settings.server_origin
    is_overridden = state.settings.has_server_drop_in and scripts.SERVER_DROP_IN not in origin
    if state.is_server and is_overridden and not _has_right_server(cluster, attempt, state):
        observed = f"`server` in {origin} overrides the value that the restore needs"
        yield Finding(
            observed, where=state.name, hint=Fix(f"move it to {state.settings.config_file}")
        )
    if _has_right_token(attempt, state):
        return
    if state.record.id == attempt.id and "token-set" in state.markers:
        observed = "RKE2 would still use a token that does not open the snapshot"
        hint = Fix(f"remove the `token-file` that overrides {scripts.TOKEN_DROP_IN}")
        yield Finding(observed, where=state.name, hint=hint)
    elif not attempt.token_file:
        observed = "needs the snapshot's token, which `before` has read from a pipe"
        hint = Fix("run `restore before` again with the token in a private file")
        yield Finding(observed, where=state.name, hint=hint)


def _has_right_server(cluster: Cluster, attempt: Attempt, state: NodeState) -> bool:
    """Return whether the server would join the restored one, or is that one and joins none."""
    url = scripts.get_join_url(cluster, attempt, state.node)
    # The step `start` cannot parse a configuration, so it requires the restore's own file.
    return state.settings.server_url == url and (state.settings.has_server_drop_in or not url)


def _has_right_token(attempt: Attempt, state: NodeState) -> bool:
    """Return whether the token that the node would really use fits the restored cluster."""
    if attempt.is_overwritten:
        # The old cluster is kept, and a colleague may do that without knowing the token.
        return True
    token = state.settings.token
    if state.name == attempt.server:
        token = token or state.settings.stored_token
    if token is None:
        return not state.is_server
    is_right = token.password.startswith(attempt.password_hash)
    if not (state.is_server or is_right):
        # An agent with a token of its own must not be given that of the servers.
        return not token.password.startswith(attempt.outdated_hashes)
    return is_right and token.authority in {"", *attempt.authorities}
