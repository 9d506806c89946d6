"""Faults of encryption at rest, in one server's configuration and in the data in etcd."""

import json
from typing import Final

from machines import ceph_secret, cluster, topology
from machines.container import Container
from machines.fault import Fault

_SETTLE_TIMEOUT_SECONDS: Final = 90.0
_FIRST_SERVER, _SECOND_SERVER = (Container(machine) for machine in topology.CONTROL_PLANES[:2])
_API_SERVER_UNIT: Final = "rke2-container@kube-apiserver.service"


def put_identity_provider_first(configuration: str) -> str:
    """Return the configuration changed to write Secrets in plaintext and read both forms."""
    document = json.loads(configuration)
    for resource in document["resources"]:
        resource["providers"].sort(key=lambda provider: "identity" not in provider)
    return json.dumps(document)


def _write_encryption_config(container: Container, content: str) -> None:
    """Overwrite the API server's encryption-at-rest configuration on a machine."""
    container.write_file(cluster.ENCRYPTION_CONFIG_PATH, content, mode=0o600)


def _start_api_server_in_plaintext() -> None:
    """Restart the API server so that it writes plaintext, then restore the file on disk.

    The API server reads its configuration only at startup, so the file hides the fault.
    """
    original = _FIRST_SERVER.read_file(cluster.ENCRYPTION_CONFIG_PATH)
    _write_encryption_config(_FIRST_SERVER, put_identity_provider_first(original))
    try:
        _restart_api_server()
    finally:
        _write_encryption_config(_FIRST_SERVER, original)


def _restart_api_server() -> None:
    """Restart the first server's kube-apiserver, and wait until the cluster is healthy."""
    _FIRST_SERVER.check_output("systemctl", "restart", _API_SERVER_UNIT)
    _FIRST_SERVER.wait_until(
        "healthy API server",
        lambda: not cluster.check_cluster_healthy(topology.CONTROL_PLANES),
        timeout=_SETTLE_TIMEOUT_SECONDS,
        journal_unit=_API_SERVER_UNIT,
    )


def _restore_api_server(configuration: str) -> None:
    """Restore the first server's encryption configuration, and restart its API server."""
    _write_encryption_config(_FIRST_SERVER, configuration)
    _restart_api_server()


def _store_plaintext_ceph_secret() -> None:
    """Turn encryption off and recreate the Ceph Secret, so that etcd holds it in plaintext."""
    _start_api_server_in_plaintext()
    ceph_secret.recreate_ceph_secret()


def _store_encrypted_ceph_secret(configuration: str) -> None:
    """Turn encryption back on and recreate the Ceph Secret, so that it is stored encrypted."""
    _restore_api_server(configuration)
    ceph_secret.recreate_ceph_secret()


FAULTS: Final = (
    Fault(
        "encryption-off",
        f"the encryption configuration of {_SECOND_SERVER.machine.name} has plaintext first",
        lambda: _write_encryption_config(
            _SECOND_SERVER,
            put_identity_provider_first(_SECOND_SERVER.read_file(cluster.ENCRYPTION_CONFIG_PATH)),
        ),
        lambda content: _write_encryption_config(_SECOND_SERVER, content),
        lambda: _SECOND_SERVER.read_file(cluster.ENCRYPTION_CONFIG_PATH),
    ),
    Fault(
        "secrets-in-plaintext",
        f"the API server of {_FIRST_SERVER.machine.name} writes Secrets in plaintext, "
        "including the Ceph Secret, although its configuration on disk is correct",
        _store_plaintext_ceph_secret,
        _store_encrypted_ceph_secret,
        lambda: _FIRST_SERVER.read_file(cluster.ENCRYPTION_CONFIG_PATH),
        phase=topology.Phase.F,
    ),
)
