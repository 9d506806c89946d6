"""The literal commands and outputs of a healthy cluster.

The commands are written out rather than imported from the observers, because the labs must
recognize exactly these strings.
"""

import json

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.kube.pods import Pods, build_kubectl_pods_requests
from rke2_acceptance.common.workstation.installation import SUITE_DIR

BASTION = "wetopi-ops01"
CPS = ("rke-cp01", "rke-cp02", "rke-cp03")
ADDRESSES = {"rke-cp01": "10.72.0.21", "rke-cp02": "10.72.0.22", "rke-cp03": "10.72.0.23"}
PRIORITIES = {"rke-cp01": 150, "rke-cp02": 100, "rke-cp03": 50}
SUFFIX = {"rke-cp01": "1a2b3c4d", "rke-cp02": "5e6f7081", "rke-cp03": "92a3b4c5"}
IDS = {
    "rke-cp01": 15985099378392235387,
    "rke-cp02": 11417610130673999598,
    "rke-cp03": 443629905751424238,
}
VIP = "10.72.0.20/23"
CLUSTER_ID = 8323808018354915591
UID = "7ec6b72e-c551-4d57-bdbb-09436e74ce5a"
CA = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n"

KUBECTL = "sudo -n /var/lib/rancher/rke2/bin/kubectl --kubeconfig /etc/rancher/rke2/rke2.yaml"
TLS = "/var/lib/rancher/rke2/server/tls"
ADDRS = "ip -j -4 addr show"
CURL = (
    f"sudo -n curl -s --max-time 5 --cacert {TLS}/server-ca.crt"
    f" --cert {TLS}/client-kube-apiserver.crt --key {TLS}/client-kube-apiserver.key"
    r" -w '\n%{http_code}' https://127.0.0.1:6443/readyz"
)
SHOW_SERVER = (
    "systemctl show -p Id,LoadState,ActiveState,SubState,UnitFileState rke2-server.service"
)
SHOW_KEEPALIVED = (
    "systemctl show -p Id,LoadState,ActiveState,SubState,Result,NRestarts,UnitFileState,"
    "ExecMainStartTimestamp keepalived.service"
)
FIND_CONFIG = "sudo -n find /etc/rancher/rke2 -maxdepth 1 -name config.yaml"
PING = "ping -c 3 -W 2 10.72.0.20"
GET_NODES = f"{KUBECTL} get nodes -o json"
_CLUSTER = load_inventory(SUITE_DIR / "inventories" / "wetopi.yaml")
GET_PODS = build_kubectl_pods_requests(_CLUSTER)[0].command
GET_STATIC_PODS = Pods.control_plane.first_requests(_CLUSTER)[0].command
GET_API_SERVICE = f"{KUBECTL} get service kubernetes -n default -o json"
GET_SYSTEM_DAEMONSETS = f"{KUBECTL} get daemonsets -n kube-system -o json"
GET_NAMESPACE = f"{KUBECTL} get namespace kube-system -o json"
CAT_CA = f"sudo -n cat {TLS}/server-ca.crt"
CAT_CONF = "sudo -n cat /etc/keepalived/keepalived.conf"
CHECK = "/etc/keepalived/check_rke2_api.sh"
STAT_CHECK = f"sudo -n stat -L -c '%a %U %G %F' {CHECK}"
CAT_CHECK = f"sudo -n cat {CHECK}"
RUN_CHECK = f"sudo -n {CHECK}"
GETENT = "getent passwd keepalived_script"
STAT_RKE2 = "sudo -n stat -c '%a %U %G %F' /etc/rancher/rke2"
CONFIG = "/etc/rancher/rke2/config.yaml"


def etcdctl(node, question):
    return (
        f"{KUBECTL} -n kube-system exec etcd-{node} -- etcdctl --endpoints=https://127.0.0.1:2379"
        f" --cacert={TLS}/etcd/server-ca.crt --cert={TLS}/etcd/server-client.crt"
        f" --key={TLS}/etcd/server-client.key {question} -w json"
    )


def member_list(node):
    return etcdctl(node, "member list")


def endpoint_health(node):
    return etcdctl(node, "endpoint health --cluster")


PING_OK = """PING 10.72.0.20 (10.72.0.20) 56(84) bytes of data.
64 bytes from 10.72.0.20: icmp_seq=1 ttl=64 time=0.378 ms

--- 10.72.0.20 ping statistics ---
3 packets transmitted, 3 received, 0% packet loss, time 2005ms
rtt min/avg/max/mdev = 0.048/0.158/0.378/0.155 ms
"""
NO_KUBECTL = "sudo: /var/lib/rancher/rke2/bin/kubectl: command not found\n"
ABSENT = "No such file or directory\n"


def member(node, **changes):
    row = {
        "ID": IDS[node],
        "name": f"{node}-{SUFFIX[node]}",
        "peerURLs": [f"https://{ADDRESSES[node]}:2380"],
        "clientURLs": [f"https://{ADDRESSES[node]}:2379"],
    }
    row |= changes
    return {key: value for key, value in row.items() if value is not None}


def listing(members, cluster_id=CLUSTER_ID):
    header = {"cluster_id": cluster_id, "member_id": IDS["rke-cp01"], "raft_term": 2}
    return json.dumps({"header": header, "members": list(members)}) + "\n"


def health(nodes, dead=()):
    dead = set(dead)
    rows = [
        {"endpoint": f"https://{ADDRESSES[node]}:2379", "health": node not in dead, "took": "2ms"}
        | ({"error": "context deadline exceeded"} if node in dead else {})
        for node in nodes
    ]
    return json.dumps(rows) + "\n"


def unit(name, **changes):
    values = {
        "Id": name,
        "LoadState": "loaded",
        "ActiveState": "active",
        "SubState": "running",
        "UnitFileState": "enabled",
    } | changes
    return "".join(f"{key}={value}\n" for key, value in values.items())


NO_UNIT = {
    "LoadState": "not-found",
    "ActiveState": "inactive",
    "SubState": "dead",
    "UnitFileState": "",
}


def addresses(*cidrs, interface="eth0"):
    rows = [
        {
            "family": "inet",
            "local": address.split("/")[0],
            "prefixlen": int(address.split("/")[1]),
            "scope": "global",
            "label": interface,
        }
        for address in cidrs
    ]
    lo = {"family": "inet", "local": "127.0.0.1", "prefixlen": 8, "scope": "host", "label": "lo"}
    return json.dumps(
        [
            {"ifindex": 1, "ifname": "lo", "addr_info": [lo]},
            {},
            {"ifindex": 3, "ifname": interface, "addr_info": rows},
        ]
    )


def api_service(address):
    metadata = {"name": "kubernetes", "namespace": "default"}
    return json.dumps({"kind": "Service", "metadata": metadata, "spec": {"clusterIP": address}})


def node_object(name, **spec):
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}},
        "spec": spec,
        "status": {
            "addresses": [
                {"type": "InternalIP", "address": ADDRESSES.get(name, "10.72.0.41")},
                {"type": "Hostname", "address": name},
            ],
            "conditions": [
                {
                    "type": "Ready",
                    "status": "False",
                    "reason": "KubeletNotReady",
                    "message": "cni plugin not initialized",
                }
            ],
        },
    }


def pod_object(name, node="", namespace="kube-system", **changes):
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": name,
            "namespace": namespace,
            "uid": f"uid-{namespace}-{name}",
            "labels": changes.get("labels", {}),
            "annotations": {"kubernetes.io/config.mirror": "x"} if changes.get("mirror") else {},
            "ownerReferences": [{"kind": kind} for kind in changes.get("owners", ())],
        },
        "spec": {"nodeName": node} | changes.get("spec", {}),
        "status": {
            "phase": changes.get("phase", "Running"),
            "conditions": [{"type": "Ready", "status": "True"}],
            "containerStatuses": [{"name": "main", "ready": True}],
        },
    }


def items(objects):
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": list(objects)})


def mirrors(nodes):
    return [
        pod_object(f"{component}-{node}", node, mirror=True, owners=("Node",))
        for node in nodes
        for component in ("etcd", "kube-apiserver", "kube-proxy")
    ]


def conf(node):
    peers = "\n".join(f"        {ADDRESSES[peer]}" for peer in CPS if peer != node)
    return f"""# managed by Ansible
global_defs {{
    router_id {node}
    enable_script_security
    script_user root
}}

vrrp_script check_rke2_api {{
    script "/etc/keepalived/check_rke2_api.sh"
    interval 2
    fall 3
    rise 2
}}

vrrp_instance VI_1 {{
    state BACKUP
    interface eth0
    virtual_router_id 51
    priority {PRIORITIES[node]}
    advert_int 1
    unicast_src_ip {ADDRESSES[node]}
    unicast_peer {{
{peers}
    }}
    virtual_ipaddress {{
        10.72.0.20/23
    }}
    track_script {{
        check_rke2_api
    }}
}}
"""


SCRIPT = f"""#!/bin/bash
# probes the local API only
set -e
curl -sf --max-time 3 --cacert {TLS}/server-ca.crt \\
  --cert {TLS}/client-kube-apiserver.crt \\
  --key {TLS}/client-kube-apiserver.key \\
  https://127.0.0.1:6443/readyz >/dev/null
timeout 2 bash -c '</dev/tcp/127.0.0.1/9345'
"""


def rke2_config(node):
    server = "" if node == "rke-cp01" else "server: https://10.72.0.20:9345\n"
    return (
        f"{server}tls-san:\n  - 10.72.0.20\n  - 10.72.0.21\n  - 10.72.0.22\n  - 10.72.0.23\n"
        "cluster-cidr: 10.64.0.0/14\nservice-cidr: 10.68.0.0/16\ncni: none\n"
    )


def startup_replies(config, role="server", drop_ins=()):
    """Return the output of each command that reads a node's configuration."""
    name = f"rke2-{role}.service"
    command = (
        f'sudo -n sh -c \'printf "\\0file \\0"; systemctl cat {name} 2>/dev/null; '
        f"for path in /etc/systemd/system/{name}.d/*.conf "
        f"$(systemctl show --value -p EnvironmentFiles {name}) /etc/rancher/rke2/registries.yaml "
        f'{CONFIG} {CONFIG}.d/* {CONFIG}.d/.*.*; do if [ -f "$path" ]; then '
        'printf "\\0file %s\\0" "$path"; head -c 262145 "$path" || exit; '
        'else printf "\\0none %s\\0" "$path"; fi; done\''
    )
    output = f"\0file \0[Service]\nExecStart=/usr/local/bin/rke2 {role}\n"
    output += f"\0none {CONFIG}\0" if config is None else f"\0file {CONFIG}\0{config}"
    output += "".join(f"\0file {CONFIG}.d/{path}\0{text}" for path, text in drop_ins)
    return {command: output}
