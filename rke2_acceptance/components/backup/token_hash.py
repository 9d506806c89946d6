"""Compares the saved token with the hash that RKE2 records for a snapshot, without a download."""

from collections.abc import Iterator, Sequence

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.backup.saved_token import (
    SERVER_TOKEN_PATH,
    InvalidTokenError,
    read_saved_token,
)
from rke2_acceptance.components.nodes.tokens import Tokens
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.components.etcd.snapshots import ListedSnapshot


def check_saved_token(ctx: Context, snapshots: Sequence[ListedSnapshot]) -> Iterator[Finding]:
    """Yield a finding if the inventory names a saved token that the newest snapshot does not need.

    The snapshots must be this cluster's usable ones, oldest first. A file that cannot be read is
    only a warning, because an inventory is also used on machines that must not hold the token.
    """
    path = ctx.cluster.controller.get("node_token")
    if path is None:
        return
    details = [f"the inventory names {path}"]
    try:
        token = read_saved_token(path)
    except InvalidTokenError as error:
        observed = str(error)
    except InconclusiveError as error:
        yield _build_unreadable_token_warning(error)
        return
    else:
        if snapshots and snapshots[-1].token_hash:
            needed_hash = snapshots[-1].token_hash
            observed = f"the saved token cannot restore the newest snapshot, {snapshots[-1].name}"
        else:
            # Older RKE2 records no hash. The next snapshot will need the servers' token.
            _, current = ctx.query(Tokens).current(ctx.cluster.control_planes, "token")
            needed_hash = current.password
            observed = "the saved token is not the servers', so it cannot restore their snapshots"
        if needed_hash.startswith(token.short_hash):
            return
    fix = (
        f"Keep that file for older snapshots, and save a server's {SERVER_TOKEN_PATH} in its "
        "place. If you have just rotated and saved the token, take a new snapshot instead."
    )
    yield Finding(
        observed,
        code="H6.unrestorable",
        where="snapshots",
        urgency=Urgency.AT_RISK,
        details=details,
        hint=Fix(fix),
    )


def _build_unreadable_token_warning(error: InconclusiveError) -> Finding:
    """Return the warning that the saved token could not be compared."""
    reason = error.args[0]
    fix = (
        f"Save a private copy of a server's {SERVER_TOKEN_PATH} as the file that "
        "`controller.node_token` names, or run health on a machine that has it."
    )
    return Finding(
        "the saved token was not compared with the snapshots",
        code="H6.saved-token",
        where="snapshots",
        level=Level.WARN,
        urgency=Urgency.AT_RISK,
        details=[reason.observed if isinstance(reason, Finding) else str(error)],
        hint=Fix(fix),
    )
