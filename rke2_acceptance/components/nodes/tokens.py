"""Queries of the digests of join tokens."""

import csv
import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from enum import Enum, auto
from typing import Final

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.queries.json_models import as_json
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_success,
)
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
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.components.nodes.startup import StartupSettings

PASSWD_PATH: Final = f"{DATA_DIR}/server/cred/passwd"
SET_ASIDE_PATH: Final = f"{DATA_DIR}/server/passwd"
"""Where the suite's advice moves a `cred/passwd` that a start has rewritten."""
_FILES_OF_A_START: Final = ("cred/passwd", "cred/ipsec.psk", "etc/egress-selector-config.yaml")
_SKEW_SECONDS: Final = 3


class PasswdState(Enum):
    """How a server's `cred/passwd` relates to the copy in the datastore."""

    INTACT = auto()
    MISSING = auto()
    """The next start writes that copy."""
    REWRITTEN = auto()
    """The last start has put other tokens into it, so the next one exits."""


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
            digest = parse_token_file(files[path])
        else:
            token = settings.values.get(key, [""])[-1]
            digest = token.digest if isinstance(token, HiddenToken) else None
        if key == "agent-token" and digest and digest.as_agent_token:
            return replace(digest, password=digest.as_agent_token)
        return digest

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
        if stored:
            counts = Counter(token.password for token in stored.values())
            return max(stored.items(), key=lambda row: (row[1].modified, counts[row[1].password]))
        if key != "token" and len(reasons) < len(results):
            return (yield from self.current.subquery(servers, "token"))
        hint = Diagnose(f"on the servers: sudo ls -l {DATA_DIR}/server/token")
        missing = Finding("no server has stored the cluster's token", hint=hint)
        raise InconclusiveError(reasons[0] if reasons else missing)

    @query
    def passwd_state(self, server: Node) -> Query[PasswdState]:
        """Return whether the server's last start has changed its file with both tokens."""
        paths = " ".join(f"{DATA_DIR}/server/{name}" for name in _FILES_OF_A_START)
        script = f'stat -L -c "%Y %n" {paths} 2>/dev/null; echo end'
        # The transport must replace the default paths with those of the server's `data-dir`.
        result = yield replace(build_root_request(self.cluster, server, script), is_literal=False)
        return parse_stdout(require_success(result), parse_passwd_state)

    @query
    def set_aside(self, server: Node) -> Query[TokenDigest | None]:
        """Return the agents' token in the `cred/passwd` that was moved aside, if there is one."""
        files = yield self.observer_for(PrivateFiles).read.subquery(
            server, [SET_ASIDE_PATH], are_defaults=True
        )
        return _parse_agent_row(next(iter(files.values())))


@without_traceback
def _parse_agent_row(file: PrivateFile) -> TokenDigest | None:
    """Return the digest of the password that a copy of `cred/passwd` has for agents."""
    row = re.search(r"(?m)^([^\r\n]{1,4096}),node,node,rke2:agent$", file.read_text())
    token = parse_token(next(csv.reader([row[1]]))[0]) if row else None
    return token and replace(token, password=token.as_agent_token or token.password)


def parse_passwd_state(text: str) -> PasswdState:
    """Return the state that the modification times of `_FILES_OF_A_START` show.

    A start writes the three in this order, within a moment. It writes the key only at the cluster's
    first start, and the egress configuration every time. A copy from the datastore keeps its old
    time, and a rotation of the token comes after the start.
    """
    lines = text.splitlines()
    rows = [re.fullmatch(r"([0-9]{1,12}) /.*/server/(\S+)", line) for line in lines[:-1]]
    if lines[-1:] != ["end"] or not all(rows):
        raise ParseError("it is not a whole list of times and paths")
    times = {row[2]: int(row[1]) for row in rows if row}
    passwd, key, egress = (times.get(name, 0) for name in _FILES_OF_A_START)
    if not passwd:
        return PasswdState.MISSING
    is_rewritten = 0 < key < passwd - _SKEW_SECONDS and 0 <= egress - passwd <= 1
    return PasswdState.REWRITTEN if is_rewritten else PasswdState.INTACT


@without_traceback
def parse_token_file(file: PrivateFile) -> TokenDigest | None:
    """Return the digest of the token in a file, or None if the file is missing or empty."""
    return parse_token(file.read_text())
