"""Queries of the digests of join tokens. A token itself never leaves its node."""

from __future__ import annotations

import hashlib
import re
import shlex
from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.config_filter import build_filter_for_value
from rke2_acceptance.components.nodes.setting_keys import get_value
from rke2_acceptance.components.nodes.startup import Startup, build_unit_lines_command
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding
from rke2_acceptance.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.queries.results import ParseError, Unknown, parse_stdout, require_success
from rke2_acceptance.transport.adaptation import DATA_DIR

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.inventory.cluster import Node

_EMPTY_DIGEST: Final = hashlib.sha256(b"").hexdigest()
# `printf` is built into the shell, so the token is on no command line.
_PRINT_DIGESTS: Final = (
    "printf '%s' \"$token\" | sed -E 's/^K10[0-9a-f]*::([^:]*:)?//' | tr -d '\\n' | sha256sum; "
    "printf '%s' \"$token\" | grep -oE '^K10[0-9a-f]+' | sha256sum; "
    "printf '%s' \"$token\" | grep -cE '^(K10[0-9a-f]*::)?[a-z0-9]{6}[.][a-z0-9]{16}$'; true"
)
_DIGESTS: Final = re.compile(r"(?:(\d{1,12})\n)?([0-9a-f]{64})  -\n([0-9a-f]{64})  -\n([01])\n")
_TRIM: Final = r"s/^\s+//;s/\s+$//"
_UNQUOTE: Final = r's/^\s*["\x27]?//;s/["\x27]?(\s.*)?$//'


@dataclass(frozen=True, slots=True)
class TokenDigest:
    """What can be compared about a token.

    Attributes:
        password: The digest of the part that the long and the short form have in common.
        authority: The digest of the CA's hash in the long form, or "" for the short form.
        is_bootstrap: Whether it has the form of the tokens that `rke2 token create` prints.
        modified: For a token that a server has stored, when it wrote it, in epoch seconds.
    """

    password: str
    authority: str
    is_bootstrap: bool
    modified: int


class Tokens(Observer):
    """The tokens in a node's configuration, and those that the cluster accepts."""

    @query
    def configured(self, node: Node, key: str) -> Query[TokenDigest | None]:
        """Return the `token` or `agent-token` that RKE2 would start with, if there is one."""
        settings = yield self.observer_for(Startup).settings.subquery(node)
        if path := get_value(settings.values, f"{key}-file"):
            source = f"sudo -n cat -- {shlex.quote(path)} 2>/dev/null | sed -E '{_TRIM}'"
        else:
            source = _build_setting_command(node, key, settings.files)
        return (yield from self._query_digest(node, source))

    @query
    def stored(self, server: Node, key: str) -> Query[TokenDigest | None]:
        """Return the `token` or `agent-token` that the server has written, if there is one."""
        path = f"{DATA_DIR}/server/{key}"
        modified = f"sudo -n true && {{ sudo -n stat -L -c %Y {path} 2>/dev/null; true; }} || exit"
        return self._query_digest(server, f"sudo -n cat {path} 2>/dev/null", f"{modified}; ")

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
        if key != "token":
            return (yield from self.current.subquery(servers, "token"))
        hint = Diagnose(f"on the servers: sudo ls -l {DATA_DIR}/server/token")
        missing = Finding("no server has stored the cluster's token", hint=hint)
        raise InconclusiveError(reasons[0] if reasons else missing)

    def _query_digest(self, node: Node, source: str, first: str = "") -> Query[TokenDigest | None]:
        """Query the digests of the last line that a command prints."""
        command = f"{first}token=$({source} | grep . | tail -n 1); {_PRINT_DIGESTS}"
        result = yield self.observer_for(Startup).secret_command_on(node, command)
        return parse_stdout(require_success(result), parse_token_digest, quote=False)


def _build_setting_command(node: Node, key: str, files: Sequence[str]) -> str:
    """Return a command that prints each value of the key. The last one takes precedence."""
    variable = f"RKE2_{key.upper().replace('-', '_')}"
    keys = "t|token" if key == "token" else key
    unit = build_unit_lines_command(node)
    paths = shlex.join(["/dev/null", *files])
    commands = (
        f"{unit} | sed -nE 's/^{variable}=//p' | sed -E '{_UNQUOTE}'",
        f"sudo -n sed -zE {build_filter_for_value(keys)} {paths} | tr -d '\\0'",
        f"{unit} | sed -nE 's/^--?({keys})[ =]//p' | sed -E '{_UNQUOTE}'",
    )
    return f"{{ {'; '.join(commands)}; }}"


def parse_token_digest(text: str) -> TokenDigest | None:
    """Parse the digests of a token, and return None if the token was empty."""
    if (match := _DIGESTS.fullmatch(text)) is None:
        raise ParseError("expected two digests and a count")
    modified, password, authority, count = match.groups()
    if password == _EMPTY_DIGEST:
        return None
    authority = "" if authority == _EMPTY_DIGEST else authority
    return TokenDigest(password, authority, count == "1", int(modified or 0))
