"""Faults of RKE2 on the control planes: API, supervisor, configuration, how far it is applied."""

import re
from dataclasses import fields, replace

from rke2_acceptance.lab import build
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model import actions
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.provision import RKE2_CONFIG_PATH
from rke2_acceptance.lab.model.world import KEEPALIVED_UNIT, SERVER_UNIT, World


@fault("applied-control-planes", "only so many control planes are applied; first in the list")
def inject_partial_rollout(world: World, count: int) -> None:
    """A phase C that stopped half-way."""
    if not 0 <= count <= 3:
        raise FaultError(f"`count` is 0 to 3, not {count}")
    fresh = build.build_world(world.seed, world.layout, world.phase, count)
    for field in fields(World):
        setattr(world, field.name, getattr(fresh, field.name))


@fault("api-refused", "nothing listens on 6443 of the node")
def inject_api_refused(world: World, node: str) -> None:
    """kube-apiserver is gone."""
    actions.stop_processes(require_host(world, node), "kube-apiserver")


@fault("api-not-ready", "the node's API answers 500 with [-]etcd failed, and so do its kubectl")
def inject_api_not_ready(world: World, node: str) -> None:
    """The API cannot reach its own etcd member."""
    actions.stop_processes(require_host(world, node), "etcd")


@fault("api-hangs", "6443 of the node accepts connections and says nothing")
def inject_api_hangs(world: World, node: str) -> None:
    """A frozen process."""
    require_host(world, node).api_hangs = True


@fault("api-certificate-names", "the node's API certificate is valid for these names only")
def inject_api_certificate_names(world: World, node: str, names: list[str]) -> None:
    """A tls-san that was forgotten."""
    require_host(world, node).certificate_names = tuple(str(name) for name in names)


@fault("api-certificate-foreign", "the node's API certificate is of another authority")
def inject_api_certificate_foreign(world: World, node: str) -> None:
    """Another cluster answers at this address."""
    require_host(world, node).has_foreign_certificate = True


@fault("admin-certificate-expired", "the admin certificate in every rke2.yaml has expired")
def inject_admin_certificate_expired(world: World) -> None:
    """The API answers 401, as it does without a certificate."""
    world.admin_expired = True


@fault("supervisor-down", "nothing listens on 9345 of the node")
def inject_supervisor_down(world: World, node: str) -> None:
    """The check script fails and the VIP moves."""
    actions.stop_processes(require_host(world, node), "supervisor")


@fault("server-stopped", "`systemctl stop rke2-server` on the node: etcd and the API go on running")
def inject_server_stopped(world: World, node: str) -> None:
    """KillMode=process (rke2#963)."""
    host = require_host(world, node)
    if SERVER_UNIT in host.units:
        actions.stop_unit(world, host, SERVER_UNIT)


@fault("server-disabled", "the unit rke2-server is disabled on the node, though it runs")
def inject_server_disabled(world: World, node: str) -> None:
    """It will not come back after a reboot."""
    host = require_host(world, node)
    if SERVER_UNIT in host.units:
        host.units[SERVER_UNIT] = replace(host.units[SERVER_UNIT], file_state="disabled")


@fault("keepalived-absent", "the unit keepalived is not known on the node")
def inject_keepalived_absent(world: World, node: str) -> None:
    """The role keepalived was not applied."""
    host = require_host(world, node)
    host.units.pop(KEEPALIVED_UNIT, None)
    host.files.remove("/etc/keepalived")
    host.vrrp = None


@fault("config-line", "a line of the node's config.yaml is replaced, added or, without text, gone")
def inject_config_line(world: World, node: str, key: str, text: str = "") -> None:
    """`key` is where the line, with its list below, begins; `text` stands there instead."""
    if _is_server_enabled(host := require_host(world, node)):
        lines = host.files.read(RKE2_CONFIG_PATH).decode()
        kept = re.sub(rf"(?m)^{re.escape(key)}:.*\n?(^[ -].*\n?)*", "", lines).splitlines()
        host.files.update_entry(
            RKE2_CONFIG_PATH, content=("\n".join(kept + text.splitlines()) + "\n").encode()
        )


@fault("config-drop-in", "the node has a file in config.yaml.d with this text")
def inject_config_drop_in(world: World, node: str, text: str, name: str = "50-local.yaml") -> None:
    """Later files beat config.yaml."""
    if _is_server_enabled(host := require_host(world, node)):
        host.files.add_file(f"{RKE2_CONFIG_PATH}.d/{name}", text.encode(), 0o600)


@fault("config-folder-mode", "the folder /etc/rancher/rke2 has this mode")
def inject_config_folder_mode(world: World, node: str, mode: str = "0755") -> None:
    """Others may look into it."""
    if _is_server_enabled(host := require_host(world, node)):
        host.files.update_entry("/etc/rancher/rke2", mode=int(mode, 8))


@fault("config-missing", "config.yaml of the node is gone, while the unit is enabled and runs")
def inject_config_missing(world: World, node: str) -> None:
    """Only the unit still says that the node is applied."""
    require_host(world, node).files.remove(RKE2_CONFIG_PATH)


def _is_server_enabled(host: Host) -> bool:
    return SERVER_UNIT in host.units and host.units[SERVER_UNIT].file_state == "enabled"
