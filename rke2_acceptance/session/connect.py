"""The asker of a run: one bastion connection, its progress on the live line."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.applylog.redaction.redact import REDACTOR
from rke2_acceptance.transport.remote_client import RemoteClient
from rke2_acceptance.transport.ssh.bastion import BastionTransport
from rke2_acceptance.transport.ssh.credentials import get_passphrase_prompt

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.session.output.live import LiveLine


def create_client(cluster: Cluster, live: LiveLine) -> RemoteClient:
    """An asker that connects when it is first asked; what it learns is redacted everywhere."""
    ask, learn = get_passphrase_prompt(), REDACTOR.add_secret

    def passphrase(path: str) -> str:
        live.clear()
        return ask(path) if ask else ""

    link = BastionTransport(
        cluster, prompt_passphrase=passphrase if ask else None, register_secret=learn
    )
    return RemoteClient(cluster, link, progress=live.show_progress, register_secret=learn)
