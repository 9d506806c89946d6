"""Creates the client of a run, which uses one connection per host and shows its progress."""

lazy import pytest

from rke2_acceptance.cluster.queries.secrets import (
    add_password_listener,
    add_reply_listener,
    add_secret_listener,
)
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from rke2_acceptance.cluster.transport.ssh.credentials import get_passphrase_prompt
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR
from rke2_acceptance.records.applylog.redaction.replies import learn_from_reply
from rke2_acceptance.session.sudo_password import load_sudo_password
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.transport.ssh.sudo import SudoPassword
lazy from rke2_acceptance.session.output.live import LiveLine


class _Shared:
    """What the clients of a run share, so that a refusal on one of them stops the others too."""

    sudo_password: SudoPassword | None = None


def configure_sudo_password(config: pytest.Config) -> None:
    """Ask for the sudo password or read its file, and give it to every client of this run."""
    _Shared.sudo_password = load_sudo_password(config)
    config.add_cleanup(lambda: setattr(_Shared, "sudo_password", None))


def listen_for_secrets() -> None:
    """Redact every secret and password that a query of this run comes across."""
    add_secret_listener(REDACTOR.add_secret)
    add_password_listener(REDACTOR.add_password)
    add_reply_listener(learn_from_reply)


def create_client(cluster: Cluster, live: LiveLine) -> RemoteClient:
    """Return a client that connects on first use and registers its secrets for redaction."""
    prompt, register_secret = get_passphrase_prompt(), REDACTOR.add_secret
    listen_for_secrets()

    def passphrase(path: str) -> str:
        live.clear()
        return prompt(path) if prompt else ""

    transport = BastionTransport(
        cluster,
        prompt_passphrase=passphrase if prompt else None,
        register_secret=register_secret,
        sudo_password=_Shared.sudo_password,
    )
    return RemoteClient(
        cluster, transport, progress=live.show_progress, register_secret=register_secret
    )
