"""Replaces the two servers that have lost power with empty machines, as an administrator would."""

import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from machines import cluster, dirs, lab, provisioning, render, ssh_keys, tarballs, topology
from machines.build import build_layers
from machines.container import Container
from machines.pki import CertificateAuthority, CertificatePair, ClusterPki
from machines.pods.restore import power_cut
from machines.pods.restore.power_cut import FIRST_SERVER, SURVIVOR

NEW_SERVERS: Final = (FIRST_SERVER, Container(topology.SPARE_SERVER))
"""The first has the name and the address of a lost server, and the second has new ones."""
_SERVERS: Final = (FIRST_SERVER.machine, SURVIVOR.machine, topology.SPARE_SERVER)
_TLS_DIR: Final = f"{cluster.DATA_DIR}/server/tls"


def replace_lost_servers(known_hosts_files: Sequence[Path]) -> None:
    """Discard the disks of both servers, and join two new machines to the survivor in turn.

    Args:
        known_hosts_files: The operators' files, which get the new machines' host keys.
    """
    for server in power_cut.list_old_servers():
        shutil.rmtree(server.folder)
    layers = build_layers(real_pods=True)
    for server in NEW_SERVERS:
        host_key = ssh_keys.generate_ssh_key()
        provisioning.write_boot_files(server, host_key)
        server.start(layers)
        for path in (dirs.get_state_dir() / "known_hosts", *known_hosts_files):
            _replace_host_key(path, str(server.machine.address), host_key.public)
    for server in NEW_SERVERS:
        server.wait_for_boot()
    cluster.write_keepalived_files(SURVIVOR, _SERVERS, real_pods=True)
    SURVIVOR.check_output("systemctl", "reload", "keepalived.service")
    for server in NEW_SERVERS:
        _join(server)


def _replace_host_key(path: Path, address: str, public_key: str) -> None:
    """Make the key the only one that the file has for this address."""
    kept = [line for line in path.read_text().splitlines() if line.split()[0] != address]
    path.write_text("\n".join([*kept, f"{address} {public_key}", ""]))


def _join(server: Container) -> None:
    """Configure and start a new server, and wait until it has joined."""
    token = lab.read_join_token()
    # Unlike the first server's own settings, the survivor's name a server to join.
    config = render.render_server_config(SURVIVOR.machine, token, real_pods=True)
    cluster.write_config(server, config)
    if not tarballs.is_real_rke2():
        # The stand-in cannot fetch the certificates and the encryption key from another server.
        encryption_config = SURVIVOR.read_file(cluster.ENCRYPTION_CONFIG_PATH)
        cluster.write_rke2_files(server, _read_pki(), token, encryption_config)
    cluster.write_keepalived_files(server, _SERVERS, real_pods=True)
    cluster.start_server(server)
    cluster.wait_for_active_unit(server, cluster.SERVER_UNIT)
    taint = ("taint", "nodes", server.machine.name, topology.CONTROL_PLANE_TAINT, "--overwrite")
    power_cut.run_kubectl(SURVIVOR, *taint)


def _read_pki() -> ClusterPki:
    """Return the cluster's CAs and its service account key, as the survivor has them."""

    def read_authority(stem: str) -> CertificateAuthority:
        certificate = SURVIVOR.read_file(f"{_TLS_DIR}/{stem}.crt")
        key = SURVIVOR.read_file(f"{_TLS_DIR}/{stem}.key")
        return CertificateAuthority.from_pair(CertificatePair(certificate, key))

    return ClusterPki(
        server_ca=read_authority("server-ca"),
        client_ca=read_authority("client-ca"),
        request_header_ca=read_authority("request-header-ca"),
        etcd_server_ca=read_authority("etcd/server-ca"),
        etcd_peer_ca=read_authority("etcd/peer-ca"),
        service_account_key=SURVIVOR.read_file(f"{_TLS_DIR}/service.key"),
    )
