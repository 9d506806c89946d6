"""The asker of a run: one bastion connection, its progress on the live line."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.applylog.redaction.redact import REDACTOR
from rke2_acceptance.reach.asker import RemoteAsker
from rke2_acceptance.reach.ssh.bastion import BastionLink
from rke2_acceptance.reach.ssh.credentials import terminal_passphrase

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.session.output.live import LiveLine


def connect(cluster: Cluster, live: LiveLine) -> RemoteAsker:
    """An asker that connects when it is first asked; what it learns is redacted everywhere."""
    ask, learn = terminal_passphrase(), REDACTOR.learn

    def passphrase(path: str) -> str:
        live.clear()
        return ask(path) if ask else ""

    link = BastionLink(cluster, passphrase=passphrase if ask else None, learn=learn)
    return RemoteAsker(cluster, link, progress=live.say, learn=learn)
