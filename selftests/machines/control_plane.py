"""Creates a control plane's directories in a temporary location for the fake `rke2`."""

from typing import Final

from machines import render, topology
from machines.guest import (
    __main__ as commands,
)
from machines.guest import (
    bootstrap,
    client,
    config,
    containers,
    encryption,
    etcd,
    podlog,
    reset,
    snapshots,
    supervisor,
)
from machines.pki import ClusterPki

FIRST: Final = topology.CONTROL_PLANES[0]
CONFIG: Final = config.Config(
    token="right",
    server=None,
    cluster_cidr="10.64.0.0/14",
    service_cidr="10.68.0.0/16",
    node_name=FIRST.name,
    node_ip=str(FIRST.address),
)
_MODULES: Final = (
    bootstrap,
    *(client, commands, containers, encryption, etcd, podlog, reset, snapshots, supervisor),
)


def create_control_plane_files(root, monkeypatch):
    """Create certificates, configuration, token and database, and return the data directory."""
    data = root / "rke2"
    files = ClusterPki().build_pem_files(FIRST)
    for path, content in files.items():
        (data / path).parent.mkdir(parents=True, exist_ok=True)
        (data / path).write_text(content)
    (data / "server/cred").mkdir()
    (data / "server/cred/encryption-config.json").write_text(
        render.render_encryption_config(bytes(32))
    )
    (data / "server/db/etcd/member").mkdir(parents=True)
    token = render.render_node_token(files["server/tls/server-ca.crt"], CONFIG.token)
    (data / "server/token").write_text(token)
    (root / "config.yaml").write_text(render.render_server_config(FIRST, CONFIG.token))
    paths = {
        "CONFIG": root / "config.yaml",
        "DATA": data,
        "ETCD": data / "server/db/etcd",
        "SNAPSHOTS": data / "server/db/snapshots",
        "RESET_FLAG": data / "server/db/reset-flag",
        "TOKEN": data / "server/token",
        "TLS": data / "server/tls",
        "CREDENTIALS": data / "server/cred",
        "PROGRAMS": root / "bin",
        "MANIFESTS": root / "pod-manifests",
        "STARTED": root / "started",
        "LOGS": root / "pods",
    }
    for module in _MODULES:
        for name, location in paths.items():
            if hasattr(module, name):
                monkeypatch.setattr(module, name, location)
    return data
