"""Faults of maintenance.

A scenario is applied to every process of a roll, so each fault works before and after the action
that it spoils. Without a `node`, it applies to the node that the roll changes.
"""

from dataclasses import replace

from rke2_acceptance.lab.cluster import nodes
from rke2_acceptance.lab.components.nodes import layers
from rke2_acceptance.lab.components.rolls import charts, maintenance, replacement
from rke2_acceptance.lab.components.rolls.registry import HostFunction, after_change
from rke2_acceptance.lab.components.secrets import encryption
from rke2_acceptance.lab.components.secrets.kube_secret import build_secret, encode_base64
from rke2_acceptance.lab.contents.node_passwords import get_password_name
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_choice, require_host
from rke2_acceptance.lab.model.host import Host, LinkState
from rke2_acceptance.lab.model.world import World

__all__ = ["maintenance"]

_PORT_BY_SERVICE = {"api-server": 6443, "supervisor": 9345, "etcd": 2379, "kubelet": 10250}


def _check_name(world: World, node: str) -> str:
    """Return the optional name of a node, or raise `FaultError` if the lab has no such host."""
    return node and require_host(world, node).name


@fault("config-changed-after-restart", "a drop-in appears after the node has been restarted")
def inject_late_drop_in(world: World, node: str = "") -> None:
    """Add a setting that the running RKE2 has not read."""

    def add_drop_in(_world: World, host: Host) -> None:
        path = f"{replacement.CONFIG_PATH}.d/90-max-pods.yaml"
        host.files.add_file(path, b"kubelet-arg+:\n  - max-pods=200\n", 0o600)

    after_change(world, _check_name(world, node), add_drop_in)


@fault(
    "old-certificate-served",
    f"a service keeps its certificate after the rotation: {', '.join(_PORT_BY_SERVICE)}",
)
def inject_old_certificate(world: World, service: str = "kubelet", node: str = "") -> None:
    """Make the service serve the previous generation, although the new one is on disk."""
    port = _PORT_BY_SERVICE[require_choice("service", service, tuple(_PORT_BY_SERVICE))]

    def serve_old_certificate(world: World, host: Host) -> None:
        state = world.maintenance
        state.served_generations[host.name, port] = state.certificate_generations[host.name] - 1

    after_change(
        world,
        _check_name(world, node),
        serve_old_certificate,
        lambda host: world.is_listening(host, port),
    )


@fault("key-rotated-on", "the operator runs `rotate-keys` on this server, and not on the first")
def inject_rotating_server(world: World, node: str) -> None:
    """Choose the server that rotates the key."""
    if not require_host(world, node).machine.runs_api_server:
        raise FaultError(f"`key-rotated-on` does not apply: {node} runs no API server")
    world.maintenance.rotating_server = node


@fault("encryption-not-declared", "the operator does not add `secrets-encryption: true`")
def inject_undeclared_encryption(world: World) -> None:
    """Leave encryption to RKE2's default before a key rotation."""
    world.maintenance.declares_encryption = False


@fault("key-not-rotated", "the operator forgets to run `rotate-keys`")
def inject_forgotten_rotation(world: World) -> None:
    """Keep the operator from rotating the key."""
    world.maintenance.rotating_server = None


@fault("reencryption-hangs", "`rotate-keys` stays in the stage reencrypt_active")
def inject_hanging_reencryption(world: World) -> None:
    """Make the rotation of this roll unfinished, whether it has begun or not."""
    state = world.maintenance
    state.reencryption_hangs = True
    if state.key_rotated_in_roll == world.rolls.roll_id:
        server = world.hosts[state.key_rotated_on]
        encryption.set_key(world, server, state.encryption_key, "reencrypt_active")


@fault("secrets-unreadable", "a restarted server still has the old key, and cannot read Secrets")
def inject_old_key(world: World, node: str = "") -> None:
    """Give the old key back to a server that has been restarted after the rotation."""

    def keep_old_key(world: World, host: Host) -> None:
        if old_key := world.maintenance.previous_encryption_key:
            encryption.set_key(world, host, old_key, "start")

    after_change(
        world, _check_name(world, node), keep_old_key, lambda host: host.machine.runs_api_server
    )


@fault("node-dead", "the node is unreachable and NotReady until the roll has rebuilt it")
def inject_dead_node(world: World, node: str = "rke-cp01") -> None:
    """Switch the host off, and let the cluster notice that."""
    host = require_host(world, node)
    if world.maintenance.rebuilt_in_roll.get(host.name) != world.rolls.roll_id:
        host.link = LinkState.DOWN
        host.processes.clear()
        nodes.mark_node_unreachable(world, world.objects, host.name)
        others = {server.rke2.runtime for server in world.control_planes if server is not host}
        if host in world.control_planes and others and host.rke2.runtime not in others:
            # This was the last API server on which the new charts' Jobs could fail.
            charts.rerun_chart_jobs(world, world.now())
        world.timeline.notify_watchers()


def _after_rebuild(world: World, node: str, effect: HostFunction) -> None:
    """Apply the effect to a host that has been rebuilt and not started, now or later."""

    def apply(name: str) -> None:
        if node in ("", name):
            effect(world, world.hosts[name])

    _check_name(world, node)
    world.maintenance.rebuild_effects.append(apply)
    for name in world.maintenance.wiped_hosts:
        apply(name)


@fault("rebuilt-without-server", "the configuration of the rebuilt host has no `server`")
def inject_missing_server_setting(world: World, node: str = "") -> None:
    """Remove the setting, without which a server founds a new cluster."""
    _after_rebuild(world, node, lambda _world, host: replacement.set_setting(host, "server", None))


@fault("rebuilt-with-setting", "the configuration of the rebuilt host has this `key` and `value`")
def inject_wrong_setting(world: World, key: str, value: str, node: str = "") -> None:
    """Change a setting such as `token`, `server` or `cluster-cidr`."""
    _after_rebuild(world, node, lambda _world, host: replacement.set_setting(host, key, value))


@fault("rebuilt-with-new-host-key", "known_hosts still has the key of the host before its rebuild")
def inject_new_host_key(world: World, node: str = "") -> None:
    """Make the rebuilt host present a key that the operator has not added."""

    def change_key(_world: World, host: Host) -> None:
        host.key_generation = 1

    _after_rebuild(world, node, change_key)


@fault("member-left-over", "etcd keeps the member of the deleted Node")
def inject_leftover_member(world: World, node: str = "") -> None:
    """Put the removed member back, where it runs on no host."""

    def keep_member(world: World, host: Host) -> None:
        if member := world.maintenance.removed_members.pop(host.name, None):
            members = [*world.etcd[0].members, replace(member, node="")]
            world.etcd[0].members = sorted(members, key=lambda other: other.id)

    _after_rebuild(world, node, keep_member)


@fault("node-password-left-over", "the cluster keeps the node password of the deleted Node")
def inject_leftover_password(world: World, node: str = "") -> None:
    """Create the Secret with the old host's password."""

    def keep_password(world: World, host: Host) -> None:
        name, data = get_password_name(host.name), {"hash": encode_base64("lab-only")}
        world.objects.put(build_secret(world, "kube-system", name, data))

    _after_rebuild(world, node, keep_password)


@fault("founds-new-cluster", "the rebuilt server loses its `server` after `next`, and is started")
def inject_new_cluster(world: World, node: str = "") -> None:
    """Repeat the server's first start without the setting."""

    def found_cluster(world: World, host: Host) -> None:
        replacement.remove_node(world, host)
        replacement.rebuild_host(world, host)
        replacement.set_setting(host, "server", None)
        layers.restart_at_once(world, host, world.now(host))

    def is_rebuilt_server(host: Host) -> bool:
        return host in world.control_planes and host.name in world.maintenance.rebuilt_in_roll

    after_change(world, _check_name(world, node), found_cluster, is_rebuilt_server)
