"""Queries of the digests of join tokens."""

from __future__ import annotations

import math
from collections import Counter
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.queries.json_models import as_json
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.results import Unknown, parse_stdout, require_success
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.private_files import (
    PrivateFile,
    PrivateFiles,
    build_root_request,
    is_plain_path,
)
from rke2_acceptance.components.nodes.setting_keys import get_value
from rke2_acceptance.components.nodes.setting_values import (
    HiddenToken,
    TokenDigest,
    parse_token,
    reveal_value,
)
from rke2_acceptance.components.nodes.startup import Startup

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.components.nodes.startup import StartupSettings

PASSWD_PATH: Final = f"{DATA_DIR}/server/cred/passwd"


class Tokens(Observer):
    """The tokens in a node's configuration, and those that the cluster accepts."""

    @query
    def configured(self, node: Node, key: str) -> Query[TokenDigest | None]:
        """Return the `token` or `agent-token` that RKE2 would start with, if there is one."""
        settings = yield self.observer_for(Startup).settings.subquery(node)
        return (yield from self.in_settings.subquery(node, settings, key))

    @query
    def in_settings(
        self, node: Node, settings: StartupSettings, key: str
    ) -> Query[TokenDigest | None]:
        """Return the `token` or `agent-token` in these settings, or in the file that they name."""
        if path := reveal_value(get_value(settings.values, f"{key}-file")):
            if not is_plain_path(path):
                return None
            files = yield self.observer_for(PrivateFiles).read.subquery(node, [path])
            return parse_token_file(files[path])
        token = settings.values.get(key, [""])[-1]
        return token.digest if isinstance(token, HiddenToken) else None

    @query
    def stored(self, server: Node, key: str) -> Query[TokenDigest | None]:
        """Return the `token` or `agent-token` that the server has written, if there is one."""
        path = f"{DATA_DIR}/server/{key}"
        files, modified = yield (
            self.observer_for(PrivateFiles).read.subquery(server, [path], are_defaults=True),
            self.command_on(server.name, f"sudo -n stat -L -c %Y {path}"),
        )
        token = parse_token_file(next(iter(files.values())))
        if token is None:
            return None
        return replace(token, modified=parse_stdout(require_success(modified), as_json(int)))

    @query
    def current(self, servers: Sequence[Node], key: str) -> Query[tuple[Node, TokenDigest]]:
        """Return the cluster's `token` or `agent-token`, and a server that has stored it.

        After `rke2 token rotate`, only the file that was written last has the new token. Without
        a token for agents, they use that of the servers.
        """
        results = yield {
            server: or_unknown(self.stored.subquery(server, key)) for server in servers
        }
        stored = {node: token for node, token in results.items() if isinstance(token, TokenDigest)}
        reasons = [result.reason for result in results.values() if isinstance(result, Unknown)]
        counts = Counter(token.password for token in stored.values())
        if key != "token" and len(counts) > 1:
            return (yield from self._select_agent_token(stored))
        if stored:
            return max(stored.items(), key=lambda row: (row[1].modified, counts[row[1].password]))
        if key != "token" and len(reasons) < len(results):
            return (yield from self.current.subquery(servers, "token"))
        hint = Diagnose(f"on the servers: sudo ls -l {DATA_DIR}/server/token")
        missing = Finding("no server has stored the cluster's token", hint=hint)
        raise InconclusiveError(reasons[0] if reasons else missing)

    def _select_agent_token(
        self, stored: Mapping[Node, TokenDigest]
    ) -> Query[tuple[Node, TokenDigest]]:
        """Return the one of the servers' different agent tokens that the datastore has.

        A rotation of the server token saves that server's `cred/passwd` in the datastore. A new
        `agent-token` only rewrites the file, so the oldest one with the present token counts.
        """
        (_, current), tokens, times = yield (
            self.current.subquery(list(stored), "token"),
            {server: self.stored.subquery(server, "token") for server in stored},
            {server: self.passwd_modified.subquery(server) for server in stored},
        )

        def rank(server: Node) -> tuple[bool, float]:
            is_current = tokens[server] and tokens[server].password == current.password
            return not is_current, times[server] or math.inf

        server = min(stored, key=rank)
        return server, stored[server]

    @query
    def passwd_modified(self, server: Node) -> Query[int | None]:
        """Return when the server's file with both tokens was written, or None if it has none."""
        script = f"[ ! -e {PASSWD_PATH} ] || stat -L -c %Y {PASSWD_PATH}"
        result = require_success((yield build_root_request(self.cluster, server, script)))
        return parse_stdout(result, as_json(int)) if result.text.strip() else None


@without_traceback
def parse_token_file(file: PrivateFile) -> TokenDigest | None:
    """Return the digest of the token in a file, or None if the file is missing or empty."""
    return parse_token(file.read_text())
