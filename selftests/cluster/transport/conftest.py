"""A cluster of SSH servers on loopback: a bastion and two servers behind it."""

from dataclasses import dataclass, field, replace
from ipaddress import IPv4Address
from pathlib import Path
from typing import TYPE_CHECKING

import asyncssh
import pytest

from rke2_acceptance.cluster.inventory.access import Login
from rke2_acceptance.cluster.inventory.cluster import Bastion, Cluster, Limits
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.cluster.transport.errors import do_nothing
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from selftests.cluster.transport.hosts import USER, Gauge, SshHost
from selftests.cluster.transport.kube_api import KubeSite
from selftests.cluster.transport.kubeconfig_site import PROXY_VARIABLES, KubeconfigSite

if TYPE_CHECKING:
    from selftests.cluster.transport.sockets import RawServer, Relay

WETOPI = Path(__file__).resolve().parents[3] / "inventories" / "wetopi.yaml"
BASTION = "wetopi-ops01"
LIMITS = Limits(connect=30.0, command=30.0, api_request=30.0, reconnect_backoff=0.1)


def new_key(kind="ssh-ed25519"):
    return asyncssh.generate_private_key(kind)


def known_hosts_line(name, key):
    return f"{name} {key.export_public_key().decode().strip()}\n"


@dataclass
class Site:
    """The test servers, an operator's SSH files, and factories for clients."""

    folder: Path
    user_key: asyncssh.SSHKey
    bastion: SshHost
    cp01: SshHost
    cp02: SshHost
    base: Cluster
    relay: Relay | None = None
    raw: RawServer | None = None
    progress_messages: list[str] = field(default_factory=list)
    links: list[BastionTransport] = field(default_factory=list)

    @property
    def known_hosts(self):
        return self.folder / "known_hosts"

    @property
    def key_file(self):
        return self.folder / "id_ed25519"

    @property
    def bastion_name(self):
        """Return the bastion's name in known_hosts files."""
        return f"[127.0.0.1]:{self.bastion_port}"

    @property
    def bastion_port(self):
        """Return the port that the inventory gives for the bastion."""
        front = self.relay or self.raw or self.bastion
        return front.port

    def write_known_hosts(self, *extra):
        lines = [
            known_hosts_line(self.bastion_name, self.bastion.host_keys[0]),
            known_hosts_line("10.72.0.21", self.cp01.host_keys[0]),
            known_hosts_line("10.72.0.22", self.cp02.host_keys[0]),
            *extra,
        ]
        self.known_hosts.write_text("".join(lines))

    def write_key(self, passphrase=None, form="openssh"):
        self.key_file.write_bytes(self.user_key.export_private_key(form, passphrase, rounds=1))
        self.key_file.chmod(0o600)

    def behind_relay(self, relay):
        """Start the relay and route connections to the bastion through it."""
        self.relay = relay.start()
        self.write_known_hosts()
        return relay

    def replaced_by(self, raw):
        """Start the raw TCP server and use it instead of the bastion."""
        self.raw = raw.start()
        self.write_known_hosts()
        return raw

    def cluster(self, *, key="file", **limits):
        key, lan = self.key_file if key == "file" else key, IPv4Address("10.72.0.10")
        bastion = Bastion(BASTION, "127.0.0.1", self.bastion_port, USER, lan, self.known_hosts, key)
        # Without settings of their own, the nodes use those of the bastion.
        nodes = tuple(replace(node, login=Login()) for node in self.base.nodes)
        return replace(self.base, limits=replace(LIMITS, **limits), bastion=bastion, nodes=nodes)

    def link(self, passphrase=None, register_secret=do_nothing, key="file", **limits):
        """Return a new `BastionTransport` that is closed when the test ends."""
        link = BastionTransport(
            self.cluster(key=key, **limits),
            prompt_passphrase=passphrase,
            register_secret=register_secret,
        )
        self.links.append(link)
        return link

    def client(self, key="file", **limits):
        link = self.link(key=key, **limits)
        return RemoteClient(link.cluster, link, progress=self.progress_messages.append)

    def logged_in_client(self, host="rke-cp01", **limits):
        """Return a client that is logged in to the host, so that a short timeout excludes that."""
        client = self.client(**limits)
        request = HostCommand(host, "exit 0", LIMITS.command)
        assert isinstance(client.send([request])[request], CommandResult)
        return client

    def run_command(self, client, command, host="rke-cp01"):
        request = HostCommand(host, command, client.cluster.limits.command)
        return client.send([request])[request]

    def keep_first_nodes(self, count):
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
    """Provide a working cluster, which tests break before or during their requests."""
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
    """Provide the working cluster with a kubeconfig on its bastion."""
    kube_site = KubeSite(site)
    yield kube_site
    for server in kube_site.servers:
        server.stop()


@pytest.fixture
def kubeconfig_site(tmp_path, monkeypatch):
    """Provide an API server on loopback, and a user whose home has no kubeconfig yet."""
    for name in (*PROXY_VARIABLES, *map(str.lower, PROXY_VARIABLES), "KUBECONFIG"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    site = KubeconfigSite(tmp_path)
    yield site
    site.close()
