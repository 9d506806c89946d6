"""A cluster of SSH servers on loopback: a bastion and two control planes behind it."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from ipaddress import IPv4Address
from pathlib import Path
from typing import TYPE_CHECKING

import asyncssh
import pytest

from rke2_acceptance.inventory.cluster import Bastion, Cluster, Limits
from rke2_acceptance.inventory.loader import load_inventory
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.transport.remote_client import RemoteClient
from rke2_acceptance.transport.ssh.bastion import BastionTransport
from rke2_acceptance.transport.text import do_nothing
from selftests.transport.hosts import USER, Gauge, SshHost
from selftests.transport.stand import KubeStand

if TYPE_CHECKING:
    from selftests.transport.sockets import RawServer, Relay

WETOPI = Path(__file__).resolve().parents[2] / "inventories" / "wetopi.yaml"
BASTION = "wetopi-ops01"
LIMITS = Limits(connect=10.0, command=10.0, api_request=10.0, reconnect_backoff=0.1)


def new_key(kind="ssh-ed25519"):
    return asyncssh.generate_private_key(kind)


def known_line(name, key):
    return f"{name} {key.export_public_key().decode().strip()}\n"


@dataclass
class Site:
    """The servers, the files of an operator, and ways to ask."""

    folder: Path
    user_key: asyncssh.SSHKey
    bastion: SshHost
    cp01: SshHost
    cp02: SshHost
    base: Cluster
    relay: Relay | None = None
    raw: RawServer | None = None
    said: list[str] = field(default_factory=list)
    links: list[BastionTransport] = field(default_factory=list)

    @property
    def known_hosts(self):
        return self.folder / "known_hosts"

    @property
    def key_file(self):
        return self.folder / "id_ed25519"

    @property
    def bastion_name(self):
        """How known_hosts files call the bastion."""
        return f"[127.0.0.1]:{self.door}"

    @property
    def door(self):
        """The port that the inventory names for the bastion."""
        front = self.relay or self.raw or self.bastion
        return front.port

    def write_known_hosts(self, *extra):
        lines = [
            known_line(self.bastion_name, self.bastion.host_keys[0]),
            known_line("10.72.0.21", self.cp01.host_keys[0]),
            known_line("10.72.0.22", self.cp02.host_keys[0]),
            *extra,
        ]
        self.known_hosts.write_text("".join(lines))

    def write_key(self, passphrase=None, form="openssh"):
        self.key_file.write_bytes(self.user_key.export_private_key(form, passphrase, rounds=1))
        self.key_file.chmod(0o600)

    def behind_relay(self, relay):
        self.relay = relay.start()
        self.write_known_hosts()
        return relay

    def replaced_by(self, raw):
        self.raw = raw.start()
        self.write_known_hosts()
        return raw

    def cluster(self, *, key="file", **limits):
        key, lan = self.key_file if key == "file" else key, IPv4Address("10.72.0.10")
        bastion = Bastion(BASTION, "127.0.0.1", self.door, USER, lan, self.known_hosts, key)
        return replace(self.base, limits=replace(LIMITS, **limits), bastion=bastion)

    def link(self, passphrase=None, learn=do_nothing, key="file", **limits):
        link = BastionTransport(
            self.cluster(key=key, **limits), prompt_passphrase=passphrase, register_secret=learn
        )
        self.links.append(link)
        return link

    def client(self, key="file", **limits):
        link = self.link(key=key, **limits)
        return RemoteClient(link.cluster, link, progress=self.said.append)

    def ask(self, client, command, host="rke-cp01"):
        request = HostCommand(host, command, client.cluster.limits.command)
        return client.send([request])[request]

    def base_nodes(self, count):
        """Leave only the first nodes in the inventory."""
        self.base = replace(self.base, nodes=self.base.nodes[:count])

    def close(self):
        for link in self.links:
            link.close()
        for server in (self.bastion, self.cp01, self.cp02, self.relay, self.raw):
            if server is not None:
                server.stop()


@pytest.fixture(scope="session")
def wetopi():
    return load_inventory(WETOPI)


@pytest.fixture
def site(tmp_path, wetopi, monkeypatch):
    """A working cluster; tests break it before or while they ask."""
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    user_key = new_key()
    accepted = [user_key.convert_to_public()]
    gauge = Gauge()
    bastion, *nodes = (SshHost([new_key()], accepted, gauge=gauge).start() for _ in range(3))
    bastion.forwards = {("10.72.0.21", 22): nodes[0].port, ("10.72.0.22", 22): nodes[1].port}
    site = Site(tmp_path, user_key, bastion, *nodes, base=wetopi)
    site.write_known_hosts()
    site.write_key()
    yield site
    site.close()


@pytest.fixture
def kube(site):
    """The working cluster with a kubeconfig on its bastion."""
    stand = KubeStand(site)
    yield stand
    for server in stand.servers:
        server.stop()
