"""Builds clusters without a bastion from the servers of a test site."""

from dataclasses import replace

from rke2_acceptance.cluster.inventory.access import Login
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from selftests.cluster.transport.conftest import LIMITS, known_hosts_line
from selftests.cluster.transport.hosts import USER


def trust(site, server, name=None):
    """Add the server's key to known_hosts, by default under its loopback address."""
    with site.known_hosts.open("a") as file:
        file.write(known_hosts_line(name or f"[127.0.0.1]:{server.port}", server.host_keys[0]))


def behind(site, **settings):
    """Return the login of a node at its own address, which only a test server can reach."""
    return Login(**{"user": USER, "key": site.key_file, "known_hosts": site.known_hosts} | settings)


def direct(site, server, **settings):
    """Return the login of a server on loopback."""
    trust(site, server)
    return behind(site, address="127.0.0.1", port=server.port, **settings)


def build_cluster(site, *logins, **changes):
    """Return a cluster that has one server for each login, and no parts or shared endpoint."""
    base = site.base
    settings = {
        "nodes": tuple(
            replace(node, login=login) for node, login in zip(base.nodes, logins, strict=False)
        ),
        "network": replace(base.network, vip=None, endpoint=None),
        "bastion": None,
        "gateway": None,
        "proxmox": (),
        "operations": {},
        "parts": frozenset(),
        "limits": LIMITS,
    }
    return replace(base, **settings | changes)


def connect(site, cluster, **options):
    """Return a client for the cluster that is closed when the test ends."""
    site.links.append(link := BastionTransport(cluster, **options))
    return RemoteClient(cluster, link)
