"""A simulation of a rebuilt host, and of RKE2's first start on it: it joins or founds a cluster."""

import re
from dataclasses import replace

from rke2_acceptance.lab.api.objects import ObjectStore
from rke2_acceptance.lab.components.etcd import databases
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster, EtcdMember
from rke2_acceptance.lab.components.maintenance import arguments, certificates, removal
from rke2_acceptance.lab.components.nodes import layers, servers
from rke2_acceptance.lab.components.rolls.history import Action
from rke2_acceptance.lab.components.rolls.registry import replayable, restart_hook, starting_hook
from rke2_acceptance.lab.components.secrets import key_rotation
from rke2_acceptance.lab.contents.populate import populate_new_cluster
from rke2_acceptance.lab.model import actions, provision
from rke2_acceptance.lab.model.host import Host, LinkState, SshdState
from rke2_acceptance.lab.model.pki import Pki
from rke2_acceptance.lab.model.world import KEEPALIVED_UNIT, World


def rebuild_host(world: World, host: Host) -> None:
    """Leave the host with RKE2 installed and configured to join, but without any data."""
    state, unit = world.maintenance, layers.get_rke2_unit(host)
    servers.cancel_start(host)
    host.units[unit] = replace(host.units[unit].as_stopped(), file_state="enabled")
    host.processes.clear()
    host.link, host.ssh, host.has_foreign_certificate = LinkState.UP, SshdState.ACCEPTING, False
    if KEEPALIVED_UNIT in host.units and not host.is_unit_active(KEEPALIVED_UNIT):
        actions.start_unit(world, host, KEEPALIVED_UNIT)
    world.etcd[1:] = [etcd for etcd in world.etcd[1:] if not etcd.list_members_on(host.name)]
    for path in (host.data_dir, host.machine.paths.kubeconfig):
        host.files.remove(path)
    peer = next(server for server in world.control_planes if server is not host)
    endpoint = world.layout.join_endpoint
    address = endpoint if world.layout.endpoint else replace(endpoint, host=peer.machine.address)
    set_setting(host, "server", f"https://{address}")
    state.wiped_hosts.add(host.name)
    state.rebuild_counts[host.name] += 1
    state.certificate_generations[host.name] += 1
    state.rebuilt_in_roll[host.name] = state.renewed_in_roll[host.name] = world.rolls.roll_id
    for effect in state.rebuild_effects:
        effect(host.name)


def set_setting(host: Host, key: str, value: str | None) -> None:
    """Set a key with a single value in the host's config.yaml, or remove it."""
    text = re.sub(rf"(?m)^{key}:.*\n", "", host.files.read(arguments.CONFIG_PATH).decode())
    text += f"{key}: {value}\n" if value else ""
    host.files.add_file(arguments.CONFIG_PATH, text.encode(), 0o600)


@starting_hook
def _start_for_the_first_time(world: World, host: Host) -> None:
    """Create the files of a rebuilt host, and its etcd member if it can have one."""
    if host.name not in world.maintenance.wiped_hosts:
        return
    world.maintenance.wiped_hosts.remove(host.name)
    config, is_server = host.files.read(arguments.CONFIG_PATH), host in world.control_planes
    founds_cluster = is_server and "server" not in arguments.read_settings(host)
    if is_server:
        other_seed = replace(world.seed, value=world.seed.derive_bytes("founded", host.name))
        provision.provision_control_plane(world, host, Pki(other_seed) if founds_cluster else None)
        host.files.update_entry(f"{host.data_dir}/server", created=world.now(host).timestamp())
    else:
        provision.provision_worker(world, host)
    host.files.add_file(arguments.CONFIG_PATH, config, 0o600)
    certificates.write_certificates(world, host)
    if founds_cluster:
        host.has_foreign_certificate, key = True, f"founded by {host.name}"
        cluster = EtcdCluster(world.seed.derive_integer(key), 2, 4, key=key, objects=ObjectStore())
        world.etcd.append(cluster)
        _add_member(world, host, cluster)
        populate_new_cluster(world, host, cluster)
    elif host.machine.runs_etcd and all(
        member.address != host.machine.address for member in world.etcd[0].members
    ):
        _add_member(world, host, world.etcd[0]).learner = world.timeline.is_running


def _add_member(world: World, host: Host, cluster: EtcdCluster) -> EtcdMember:
    """Add a member for the host, with an ID that is the same in every lab process."""
    names = "rebuilt", host.name, str(world.maintenance.rebuild_counts[host.name])
    name = f"{host.name}-{world.seed.derive_hex(*names, digits=8)}"
    member = EtcdMember(world.seed.derive_integer(*names), name, host.name, host.machine.address)
    cluster.members = sorted([*cluster.members, member], key=lambda other: other.id)
    databases.create_database(host, cluster, member)
    return member


@restart_hook
def _register_again(world: World, host: Host) -> None:
    """Run the processes of a removed node that has started, and register it in its cluster."""
    if host.name not in world.maintenance.removed_objects:
        return
    if host in world.control_planes:
        host.processes |= servers.UNIT_PROCESSES | servers.get_static_pod_processes(host)
    else:
        host.processes |= servers.AGENT_PROCESSES
    if not host.has_foreign_certificate:
        now = host.units[layers.get_rke2_unit(host)].started or world.now(host)
        removal.register_node(world, host, now)
        layers.run_new_pods(world, host, now)
        arguments.publish_arguments(world, host)
        key_rotation.load_current_key(world, host)


@replayable("host-rebuilt")
def _replay_rebuild(world: World, action: Action) -> None:
    """Rebuild the host."""
    rebuild_host(world, world.hosts[action.node])
