"""RKE2's systemd units and their environment files."""

from typing import Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.layout import Layout

# The unit has every kind of line that RKE2's releases have in theirs, including shell commands
# whose options must not be mistaken for RKE2's flags.
_UNIT_TEMPLATE: Final = """\
[Unit]
Description=Rancher Kubernetes Engine v2 ({role})
Documentation=https://github.com/rancher/rke2#readme
Wants=network-online.target
After=network-online.target
Conflicts={other}.service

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
ExecCondition=/bin/sh -c 'if systemctl -q is-active {other}; then echo "stop {other}"; exit 1; fi'
ExecStartPre=/bin/sh -xc '! systemctl -q is-enabled nm-cloud-setup'
ExecStartPre=-/sbin/modprobe overlay
ExecStartPre=-/sbin/modprobe br_netfilter
ExecStart={prefix}/bin/rke2 {role}
ExecStopPost=-/bin/sh -c "systemd-cgls --unit %n | grep -oE '[0-9]+ (kubelet|containerd) ' | \
awk '{{print $1}}' | xargs -r kill"
"""
_RPM_PREFIX: Final = "/usr"
_RANCHER_ENVIRONMENT_FILE: Final = "/var/lib/rancher/rke2/system-agent-installer/rke2-sa.env"


def install_unit(layout: Layout, host: Host, role: str) -> None:
    """Write the unit of the role `server` or `agent`, and the environment file of its package."""
    name = f"rke2-{role}"
    prefix = host.machine.paths.prefix
    other = "rke2-agent" if role == "server" else "rke2-server"
    unit = _UNIT_TEMPLATE.format(role=role, other=other, prefix=prefix)
    if layout.has(Part.RANCHER_PROVISIONED):
        unit += f"EnvironmentFile=-{_RANCHER_ENVIRONMENT_FILE}\n"
    host.files.add_file(f"{host.machine.unit_directory}/{name}.service", unit.encode())
    if prefix == _RPM_PREFIX:
        # The RPM's file has no final newline.
        host.files.add_file(f"/etc/sysconfig/{name}", b"HOME=/root\nRKE2_SELINUX=true")
    else:
        host.files.add_file(f"{prefix}/lib/systemd/system/{name}.env", b"HOME=/root\n")
