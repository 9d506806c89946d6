"""The configuration files of the machines, as the playbooks of the runbook would write them."""

import base64
import hashlib
import json
from collections.abc import Sequence
from typing import Final

from machines import topology
lazy from machines.pki import CertificatePair
lazy from machines.topology import Machine

CHECK_SCRIPT_PATH: Final = "/etc/keepalived/check_rke2_api.sh"
_TLS_DIR: Final = "/var/lib/rancher/rke2/server/tls"
_NEW_SSH_PER_MINUTE: Final = 20
_CHARTS_NOT_IN_POD_LAB: Final = (
    "rke2-ingress-nginx",
    "rke2-metrics-server",
    "rke2-snapshot-controller",
    "rke2-snapshot-controller-crd",
    "rke2-snapshot-validation-webhook",
)


def render_keepalived_conf(
    machine: Machine,
    servers: Sequence[Machine] = topology.CONTROL_PLANES,
    *,
    real_pods: bool = False,
) -> str:
    """Return keepalived.conf for a control plane (runbook, phase B, "Keepalived design facts")."""
    others = [peer for peer in servers if peer != machine]
    peers = "\n".join(f"        {peer.address}" for peer in others)
    first = machine == topology.CONTROL_PLANES[0]
    # Starting pods keeps the host so busy that the runbook's check would time out.
    timing = ("interval 4", "timeout 15", "fall 2") if real_pods else ("interval 2", "fall 3")
    script_timing = "\n    ".join(timing)
    return f"""global_defs {{
    router_id {machine.name}
    script_user root
    enable_script_security
}}

vrrp_script check_rke2_api {{
    script "{CHECK_SCRIPT_PATH}"
    {script_timing}
    rise 2
}}

vrrp_instance VI_1 {{
    state {"MASTER" if first else "BACKUP"}
    interface eth0
    virtual_router_id {topology.VRID}
    priority {machine.vip_priority}
    advert_int 1
    unicast_src_ip {machine.address}
    unicast_peer {{
{peers}
    }}
    virtual_ipaddress {{
        {topology.VIP}
    }}
    track_script {{
        check_rke2_api
    }}
}}
"""


def render_check_script() -> str:
    """Return keepalived's check script, which probes the local API and the supervisor port."""
    return f"""#!/bin/bash
# Healthy only if this node's own API server is ready and its supervisor listens.
set -eu
curl -sf --max-time 3 --cacert {_TLS_DIR}/server-ca.crt \\
    --cert {_TLS_DIR}/client-kube-apiserver.crt --key {_TLS_DIR}/client-kube-apiserver.key \\
    https://127.0.0.1:{topology.API_PORT}/readyz > /dev/null
timeout 1 bash -c '< /dev/tcp/127.0.0.1/{topology.SUPERVISOR_PORT}'
"""


def render_server_config(machine: Machine, token: str, *, real_pods: bool = False) -> str:
    """Return a server's config.yaml. Only joining nodes have `server:` (runbook, phase B)."""
    lines = [f"token: {token}"]
    if machine != topology.CONTROL_PLANES[0]:
        lines.append(f"server: https://{topology.VIP.ip}:{topology.SUPERVISOR_PORT}")
    lines += ["tls-san:", *(f"  - {address}" for address in topology.TLS_SAN)]
    lines += [
        f"cluster-cidr: {topology.POD_NETWORK}",
        f"service-cidr: {topology.SERVICE_NETWORK}",
        "cni: canal" if real_pods else "cni: none",
    ]
    if real_pods:
        lines += ["disable:", *(f"  - {chart}" for chart in _CHARTS_NOT_IN_POD_LAB)]
    return "\n".join(lines) + "\n"


def render_agent_config(token: str) -> str:
    """Return a worker's config.yaml (runbook, phase D, play 3)."""
    return (
        f"server: https://{topology.VIP.ip}:{topology.SUPERVISOR_PORT}\ntoken: {token}\n"
        f"node-label:\n  - {topology.WORKER_LABEL}\n"
    )


def render_kubeconfig(user: CertificatePair, server_ca: str) -> str:
    """Return a kubeconfig with inline certificates, in the format of RKE2's rke2.yaml."""
    data = {
        "ca": server_ca,
        "certificate": user.certificate,
        "key": user.key,
    }
    encoded = {name: base64.b64encode(text.encode()).decode() for name, text in data.items()}
    return f"""apiVersion: v1
clusters:
- cluster:
    certificate-authority-data: {encoded["ca"]}
    server: https://127.0.0.1:6443
  name: default
contexts:
- context:
    cluster: default
    user: default
  name: default
current-context: default
kind: Config
preferences: {{}}
users:
- name: default
  user:
    client-certificate-data: {encoded["certificate"]}
    client-key-data: {encoded["key"]}
"""


def render_encryption_config(key: bytes) -> str:
    """Return the encryption configuration that RKE2 generates: an AES-CBC key, then identity.

    `key` must be 32 bytes long.
    """
    secret = base64.b64encode(key).decode()
    providers = [
        {"aescbc": {"keys": [{"name": "aescbckey", "secret": secret}]}},
        {"identity": {}},
    ]
    return json.dumps(
        {
            "kind": "EncryptionConfiguration",
            "apiVersion": "apiserver.config.k8s.io/v1",
            "resources": [{"resources": ["secrets"], "providers": providers}],
        }
    )


def render_hosts_file(machine: Machine) -> str:
    """Return /etc/hosts with every machine in it, so that sudo never waits for a resolver."""
    entries = "".join(f"{peer.address} {peer.name}\n" for peer in topology.MACHINES)
    return f"127.0.0.1 localhost\n127.0.1.1 {machine.name}\n{entries}"


def render_interfaces(machine: Machine) -> str:
    """Return the network unit's input: each interface's old name, new name, address and routes."""
    routes = {
        topology.MachineRole.CONTROL_PLANE: f" default@{topology.GATEWAY.address}",
        topology.MachineRole.WORKER: f" default@{topology.GATEWAY.address}",
        topology.MachineRole.MONITOR: f" {topology.NODE_LAN}@{topology.CEPH_GATEWAY.ip}",
    }
    lines = [f"host0 eth0 {machine.interface}{routes.get(machine.kind, '')}"]
    if machine in topology.WAN_ADDRESSES:
        router = f" default@{topology.WAN_ROUTER.ip}" if machine == topology.GATEWAY else ""
        lines.append(f"wan0 eth1 {topology.WAN_ADDRESSES[machine]}{router}")
    return "\n".join(lines) + "\n"


def render_bastion_firewall() -> str:
    """Return the bastion's nftables rules, which rate-limit new SSH connections from the WAN."""
    return f"""flush ruleset

table inet bastion {{
    chain input {{
        type filter hook input priority filter; policy accept;
        iifname "eth1" tcp dport 22 ct state new jump new_ssh
    }}
    chain new_ssh {{
        limit rate over {_NEW_SSH_PER_MINUTE}/minute burst {_NEW_SSH_PER_MINUTE} packets drop
        accept
    }}
}}
"""


def render_node_token(server_ca: str, token: str) -> str:
    """Return the content of `server/token`: `K10<SHA-256 of the CA>::server:<token>`."""
    return f"K10{hashlib.sha256(server_ca.encode()).hexdigest()}::server:{token}\n"
