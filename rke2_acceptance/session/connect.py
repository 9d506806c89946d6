"""Creates the client of a run, which uses one connection per host and shows its progress."""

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
    """Return a client that connects on first use and registers its secrets for redaction."""
    prompt, register_secret = get_passphrase_prompt(), REDACTOR.add_secret

    def passphrase(path: str) -> str:
        live.clear()
        return prompt(path) if prompt else ""

    transport = BastionTransport(
        cluster, prompt_passphrase=passphrase if prompt else None, register_secret=register_secret
    )
    return RemoteClient(
        cluster, transport, progress=live.show_progress, register_secret=register_secret
    )
