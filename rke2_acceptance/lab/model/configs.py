"""The configuration files of keepalived, RKE2 and kubectl."""

from collections.abc import Sequence
from dataclasses import asdict, replace

from rke2_acceptance.inventory.access import Rke2Paths
from rke2_acceptance.inventory.parts import Cni, Part
from rke2_acceptance.lab.model.layout import RUNBOOK_KEEPALIVED, Layout, Machine, MachineRole

_DEFAULT_SETTINGS = {
    "cluster-cidr": "10.42.0.0/16",
    "service-cidr": "10.43.0.0/16",
    "cluster-domain": "cluster.local",
    "cni": "canal",
    "data-dir": Rke2Paths().data_dir,
    "write-kubeconfig": Rke2Paths().kubeconfig,
}

# Runbook, "keepalived design facts": the local API with certificates, and the supervisor's port.
CHECK_SCRIPT_TEXT = """\
#!/bin/bash
TLS=/var/lib/rancher/rke2/server/tls
curl -sf --max-time 2 --cacert "$TLS/server-ca.crt" \\
  --cert "$TLS/client-kube-apiserver.crt" --key "$TLS/client-kube-apiserver.key" \\
  https://127.0.0.1:6443/readyz >/dev/null || exit 1
timeout 2 bash -c '</dev/tcp/127.0.0.1/9345' 2>/dev/null || exit 1
"""

# What many administrators write: any HTTP response of the local API server counts.
_ORDINARY_CHECK_SCRIPT_TEXT = """\
#!/bin/sh
curl -sk --max-time 2 -o /dev/null https://127.0.0.1:6443/ || exit 1
"""

KEEPALIVED_UNIT_FILE = """\
[Unit]
Description=Keepalive Daemon (LVS and VRRP)
After=network-online.target
ConditionFileNotEmpty=/etc/keepalived/keepalived.conf

[Service]
Type=notify
EnvironmentFile=-/etc/default/keepalived
ExecStart=/usr/sbin/keepalived --dont-fork $DAEMON_ARGS
ExecReload=/bin/kill -HUP $MAINPID

[Install]
WantedBy=multi-user.target
"""


def get_vrrp_priority(layout: Layout, machine: Machine) -> int:
    """Return a server's keepalived priority. Without one in the inventory, earlier servers win."""
    return machine.priority or max(1, 100 - 10 * layout.control_planes.index(machine))


def get_check_script_path(layout: Layout) -> str:
    """Return the path of keepalived's check script."""
    return layout.keepalived.script if layout.keepalived else "/etc/keepalived/check_apiserver.sh"


def render_check_script(layout: Layout, machine: Machine) -> str:
    """Return keepalived's check script."""
    if layout.keepalived is None:
        return _ORDINARY_CHECK_SCRIPT_TEXT
    return CHECK_SCRIPT_TEXT.replace(Rke2Paths().data_dir, machine.paths.data_dir)


def render_keepalived_conf(
    layout: Layout, machine: Machine, peers: Sequence[str] = (), **changes: object
) -> str:
    """Return a server's keepalived.conf, with `changes` to the cluster's settings.

    Without settings in the inventory it is an ordinary one, with multicast and a password.
    """
    settings = layout.keepalived or replace(RUNBOOK_KEEPALIVED, vrid=80, script_interval=3, fall=2)
    values: dict[str, object] = {
        **asdict(settings),
        "interval": settings.script_interval,
        "priority": get_vrrp_priority(layout, machine),
        "prefix": layout.vip_prefix_length,
        "source": machine.address,
        "script_user": "root",
        **changes,
    }
    user = f"    script_user {values['script_user']}\n" if values["script_user"] else ""
    weight = f"    weight {values['weight']}\n" if "weight" in values else ""
    nopreempt = "    nopreempt\n" if values.get("nopreempt") else ""
    header, script, state = "# Managed by Ansible", "check_rke2_api", "BACKUP"
    others = peers or [other.address for other in layout.api_servers if other is not machine]
    peer_lines = "".join(f"        {peer}\n" for peer in others)
    transport = f"unicast_src_ip {values['source']}\n    unicast_peer {{\n{peer_lines}    }}"
    if layout.keepalived is None:
        header, script = "! Configuration File for keepalived", "check_apiserver"
        state = "MASTER" if machine is layout.api_servers[0] else "BACKUP"
        transport = "authentication {\n        auth_type PASS\n        auth_pass lab-only\n    }"
    return f"""\
{header}
global_defs {{
    router_id {machine.name}
{user}    enable_script_security
}}

vrrp_script {script} {{
    script "{get_check_script_path(layout)}"
    interval {values["interval"]}
    fall {values["fall"]}
    rise {values["rise"]}
{weight}}}

vrrp_instance VI_1 {{
    state {state}
    interface {values["interface"]}
    virtual_router_id {values["vrid"]}
    priority {values["priority"]}
    advert_int {values["advert_int"]}
{nopreempt}    {transport}
    virtual_ipaddress {{
        {layout.vip}/{values["prefix"]}
    }}
    track_script {{
        {script}
    }}
}}
"""


def get_rke2_settings(layout: Layout, machine: Machine) -> dict[str, str | bool | list[str]]:
    """Return the contents of a node's config.yaml, without the token and without defaults."""
    is_site = layout.has(Part.RUNBOOK_SITE)
    settings: dict[str, str | bool | list[str]] = {}
    if machine is not layout.bootstrap_server:
        settings["server"] = f"https://{layout.join_endpoint}"
    if machine.role is MachineRole.CONTROL_PLANE:
        taint = None if is_site else layout.server_taint
        settings |= {
            "tls-san": list(layout.tls_san),
            "cluster-cidr": ",".join(filter(None, (layout.pod_cidr, layout.pod_cidr_v6))),
            "service-cidr": ",".join(filter(None, (layout.service_cidr, layout.service_cidr_v6))),
            "cluster-domain": layout.domain,
            "cni": "none" if is_site or layout.cni is Cni.OTHER else layout.cni.value,
            "write-kubeconfig": machine.paths.kubeconfig,
            "disable-etcd": not machine.has_etcd,
            "disable-apiserver": not machine.has_api_server,
            "disable-controller-manager": not machine.has_api_server,
            "disable-scheduler": not machine.has_api_server,
            "disable-kube-proxy": not layout.has(Part.KUBE_PROXY),
            "disable": [] if layout.has(Part.METRICS_SERVER) else ["rke2-metrics-server"],
            "node-taint": ["{}={}:{}".format(*taint)] if taint else [],
        }
    elif layout.worker_label:
        settings["node-label"] = ["=".join(layout.worker_label)]
    settings |= {
        "node-ip": ",".join(machine.ip_addresses) if machine.other_addresses else "",
        "data-dir": machine.paths.data_dir,
        "profile": "cis" if layout.cis_profile else "",
    }
    # The runbook's template states the ranges even if they are the defaults.
    stated = ("cluster-cidr", "service-cidr") if is_site else ()
    return {
        key: value
        for key, value in settings.items()
        if value and (key in stated or value != _DEFAULT_SETTINGS.get(key))
    }


def render_rke2_config(layout: Layout, machine: Machine, token: str) -> str:
    """Return a node's /etc/rancher/rke2/config.yaml."""
    lines = ["# Managed by Ansible"] if layout.has(Part.RUNBOOK_SITE) else []
    lines.append(f"token: {token}")
    for key, value in get_rke2_settings(layout, machine).items():
        if isinstance(value, list):
            lines += [f"{key}:", *(f"  - {item}" for item in value)]
        else:
            lines.append(f"{key}: {'true' if value is True else value}")
    return "\n".join([*lines, ""])


def render_kubeconfig(server_url: str, ca_certificate: str, certificate: str, key: str) -> str:
    """Return an admin kubeconfig. The certificates and the key must be base64-encoded."""
    return f"""\
apiVersion: v1
clusters:
- cluster:
    certificate-authority-data: {ca_certificate}
    server: {server_url}
  name: default
contexts:
- context:
    cluster: default
    user: default
  name: default
current-context: default
kind: Config
users:
- name: default
  user:
    client-certificate-data: {certificate}
    client-key-data: {key}
"""


def render_rke2_unit(role: str, prefix: str) -> str:
    """Return the systemd unit file for the RKE2 role `server` or `agent`."""
    return f"""\
[Unit]
Description=Rancher Kubernetes Engine v2 ({role})
Documentation=https://github.com/rancher/rke2#readme
Wants=network-online.target
After=network-online.target

[Install]
WantedBy=multi-user.target

[Service]
Type=notify
EnvironmentFile=-/etc/default/%N
EnvironmentFile=-/etc/sysconfig/%N
EnvironmentFile=-{prefix}/lib/systemd/system/%N.env
KillMode=process
Delegate=yes
LimitNOFILE=1048576
LimitNPROC=infinity
LimitCORE=infinity
TasksMax=infinity
TimeoutStartSec=0
Restart=always
RestartSec=5s
ExecStart={prefix}/bin/rke2 {role}
"""


def render_pss(layout: Layout) -> bytes:
    """Return rke2-pss.yaml, the Pod Security configuration that RKE2 writes at every start."""
    level, exempt = "privileged", ""
    if layout.cis_profile:
        level, exempt = "restricted", "kube-system, compliance-operator-system, tigera-operator"
    return f"""\
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1beta1
    kind: PodSecurityConfiguration
    defaults:
      enforce: "{level}"
      enforce-version: "latest"
    exemptions:
      usernames: []
      runtimeClasses: []
      namespaces: [{exempt}]
""".encode()
