"""Faults of the RKE2 servers: the API, the supervisor, the configuration and the rollout."""

import re
from dataclasses import fields, replace

from rke2_acceptance.lab import build
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model import actions
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.provision import RKE2_CONFIG_PATH
from rke2_acceptance.lab.model.world import KEEPALIVED_UNIT, SERVER_UNIT, World


@fault("applied-control-planes", "only the first `count` servers have been applied")
def inject_partial_rollout(world: World, count: int) -> None:
    """Rebuild the simulated cluster as if phase C had stopped after `count` servers."""
    if not 0 <= count <= len(world.control_planes):
        raise FaultError(f"`count` is 0 to {len(world.control_planes)}, not {count}")
    fresh = build.build_world(world.seed, world.layout, world.phase, count)
    for field in fields(World):
        setattr(world, field.name, getattr(fresh, field.name))


@fault("api-refused", "nothing listens on port 6443 of the node")
def inject_api_refused(world: World, node: str) -> None:
    """Stop kube-apiserver on the node."""
    actions.stop_processes(require_host(world, node), "kube-apiserver")


@fault("api-not-ready", "the node's API server returns 500 with [-]etcd failed, also to kubectl")
def inject_api_not_ready(world: World, node: str) -> None:
    """Stop the node's etcd member, so that its API server cannot reach it."""
    actions.stop_processes(require_host(world, node), "etcd")


@fault("api-hangs", "port 6443 of the node accepts connections but never responds")
def inject_api_hangs(world: World, node: str) -> None:
    """Freeze the node's API server."""
    require_host(world, node).api_hangs = True


@fault("api-certificate-names", "the node's API certificate is valid for these names only")
def inject_api_certificate_names(world: World, node: str, names: list[str]) -> None:
    """Limit the names in the API certificate, as if a tls-san entry had been forgotten."""
    require_host(world, node).certificate_names = tuple(str(name) for name in names)


@fault("api-certificate-foreign", "the node's API certificate is signed by another CA")
def inject_api_certificate_foreign(world: World, node: str) -> None:
    """Serve a certificate from another CA, as if another cluster were at this address."""
    require_host(world, node).has_foreign_certificate = True


@fault("admin-certificate-expired", "the admin certificate in every rke2.yaml has expired")
def inject_admin_certificate_expired(world: World) -> None:
    """Expire the admin certificate, so that the API returns 401 as it does without one."""
    world.admin_expired = True


@fault("supervisor-down", "nothing listens on port 9345 of the node")
def inject_supervisor_down(world: World, node: str) -> None:
    """Stop the supervisor, so that the check script fails and the VIP moves."""
    actions.stop_processes(require_host(world, node), "supervisor")


@fault(
    "server-stopped", "rke2-server is stopped on the node, but etcd and the API server keep running"
)
def inject_server_stopped(world: World, node: str) -> None:
    """Stop the unit. Its containers survive because of KillMode=process (rke2#963)."""
    host = require_host(world, node)
    if SERVER_UNIT in host.units:
        actions.stop_unit(world, host, SERVER_UNIT)


@fault("server-disabled", "the unit rke2-server is disabled on the node, though it runs")
def inject_server_disabled(world: World, node: str) -> None:
    """Disable rke2-server, so that it will not start after a reboot."""
    host = require_host(world, node)
    if SERVER_UNIT in host.units:
        host.units[SERVER_UNIT] = replace(host.units[SERVER_UNIT], file_state="disabled")


@fault("keepalived-absent", "the keepalived unit does not exist on the node")
def inject_keepalived_absent(world: World, node: str) -> None:
    """Remove keepalived from the node, as if its role had not been applied."""
    host = require_host(world, node)
    host.units.pop(KEEPALIVED_UNIT, None)
    host.files.remove("/etc/keepalived")
    host.vrrp = None


@fault(
    "config-line", "a key in the node's config.yaml is replaced, added or, without `text`, removed"
)
def inject_config_line(world: World, node: str, key: str, text: str = "") -> None:
    """Remove `key` and any list below it from config.yaml, and append `text` instead."""
    if _is_server_enabled(host := require_host(world, node)):
        lines = host.files.read(RKE2_CONFIG_PATH).decode()
        remaining = re.sub(rf"(?m)^{re.escape(key)}:.*\n?(^[ -].*\n?)*", "", lines).splitlines()
        host.files.update_entry(
            RKE2_CONFIG_PATH, content=("\n".join(remaining + text.splitlines()) + "\n").encode()
        )


@fault("config-drop-in", "the node has a file in config.yaml.d with this text")
def inject_config_drop_in(world: World, node: str, text: str, name: str = "50-local.yaml") -> None:
    """Add a file to config.yaml.d, where it overrides config.yaml."""
    if _is_server_enabled(host := require_host(world, node)):
        host.files.add_file(f"{RKE2_CONFIG_PATH}.d/{name}", text.encode(), 0o600)


@fault("config-folder-mode", "the directory /etc/rancher/rke2 has this mode")
def inject_config_folder_mode(world: World, node: str, mode: str = "0755") -> None:
    """Set the mode of /etc/rancher/rke2. The default lets other users list it."""
    if _is_server_enabled(host := require_host(world, node)):
        host.files.update_entry("/etc/rancher/rke2", mode=int(mode, 8))


@fault(
    "config-missing", "the node's config.yaml is missing, although the unit is enabled and running"
)
def inject_config_missing(world: World, node: str) -> None:
    """Remove config.yaml, so that only the unit shows that the node was applied."""
    require_host(world, node).files.remove(RKE2_CONFIG_PATH)


def _is_server_enabled(host: Host) -> bool:
    """Return whether the rke2-server unit is installed and enabled on the host."""
    return SERVER_UNIT in host.units and host.units[SERVER_UNIT].file_state == "enabled"
