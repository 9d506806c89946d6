"""A simulation of the certificates that a node serves, and of `rke2 certificate rotate`."""

from functools import partial

from rke2_acceptance.lab.components.rolls.history import Action
from rke2_acceptance.lab.components.rolls.registry import replayable, starting_hook
from rke2_acceptance.lab.model import journal
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import API_PORT, PROCESS_BY_PORT, World
from rke2_acceptance.lab.tools.call import Invocation

_KUBELET_PORT, _ETCD_PORT = 10250, 2379
_RENEWAL_DAYS, _DAYS_WHEN_NEW = 120, 364


def _list_files(host: Host) -> dict[int, str]:
    """Return the certificate file of each of the node's services, by port."""
    tls = f"{host.data_dir}/server/tls"
    files = {_KUBELET_PORT: f"{host.data_dir}/agent/serving-kubelet.crt"}
    if host.machine.runs_api_server:
        files[API_PORT] = f"{tls}/serving-kube-apiserver.crt"
    if host.machine.runs_etcd:
        files[_ETCD_PORT] = f"{tls}/etcd/server-client.crt"
    return files


def _issue(world: World, host: Host, port: int, generation: int) -> bytes:
    """Return one generation of a service's certificate."""
    label = f"{host.name}-{port}-{generation}"
    if port == _ETCD_PORT:
        return world.pki.issue_etcd_client_certificate(label).certificate
    names = host.certificate_names if port == API_PORT else ("127.0.0.1",)
    return world.pki.issue_serving_certificate(label, names).certificate


def _issue_for_kubelet(world: World, host: Host) -> bytes:
    """Return the kubelet's client certificate, which expires when `certificate check` says so."""
    days = get_days_left(world, host)
    return world.pki.issue_kubelet_client_certificate(host.name, days).certificate


@starting_hook
def write_certificates(world: World, host: Host) -> None:
    """Write the node's current certificates, and make its services serve them."""
    state = world.maintenance
    generation = state.certificate_generations[host.name]
    for port, path in _list_files(host).items():
        host.files.add_file(path, partial(_issue, world, host, port, generation))
    client_path = f"{host.data_dir}/agent/client-kubelet.crt"
    host.files.add_file(client_path, partial(_issue_for_kubelet, world, host))
    for port in PROCESS_BY_PORT:
        state.served_generations[host.name, port] = generation


@starting_hook
def _renew_expiring_certificates(world: World, host: Host) -> None:
    """Renew the certificates that expire soon, as every start of RKE2 does."""
    if world.faults.certificate_days.get(host.name, _DAYS_WHEN_NEW) <= _RENEWAL_DAYS:
        del world.faults.certificate_days[host.name]


def get_served_certificate(world: World, host: Host, port: int) -> bytes | None:
    """Return the certificate at one of the node's ports, or None if nothing listens there."""
    if PROCESS_BY_PORT.get(port) not in host.processes:
        return None
    return _issue(world, host, port, world.maintenance.served_generations[host.name, port])


def get_days_left(world: World, host: Host) -> int:
    """Return for how many days the node's certificates are valid."""
    state = world.maintenance
    days = world.faults.certificate_days.get(host.name, _DAYS_WHEN_NEW)
    is_renewed = state.renewed_in_roll.get(host.name) == world.rolls.roll_id
    if is_renewed and (days <= _RENEWAL_DAYS or state.certificate_generations[host.name]):
        return _DAYS_WHEN_NEW
    return days


def record_renewal(world: World, host: Host) -> None:
    """Note that the node's expiring certificates are renewed, whatever a scenario says later."""
    world.maintenance.renewed_in_roll[host.name] = world.rolls.roll_id
    world.rolls.history.record("certificates-renewed", host.name)


def run_certificate_rotate(call: Invocation, data_dir: str) -> int:
    """Simulate `rke2 certificate rotate`, which deletes the leaves and restarts nothing."""
    world, host = call.world, call.host
    if call.user != "root" or not call.files.exists(f"{data_dir}/agent"):
        reason = "no such file or directory" if call.user == "root" else "permission denied"
        return journal.fail_with_fatal_log(call, f"stat {data_dir}/agent: {reason}")
    role = "server" if call.files.exists(f"{data_dir}/server/tls") else "agent"
    backup = f"{data_dir}/{role}/tls-{world.now(host).timestamp():.0f}"
    call.files.add_directory(backup, 0o700)
    for path in filter(call.files.exists, _list_files(host).values()):
        call.files.add_file(f"{backup}/{path.rpartition('/')[2]}", call.files.read(path))
    delete_certificates(world, host)
    world.rolls.history.record("certificates-rotated", host.name)
    record_renewal(world, host)
    message = (
        f"Successfully backed up certificates to {backup}, "
        "please restart rke2 server or agent to rotate certificates"
    )
    call.print_error(f'time="{world.now(host):%Y-%m-%dT%H:%M:%SZ}" level=info msg="{message}"')
    return 0


def delete_certificates(world: World, host: Host) -> None:
    """Delete the node's leaves, so that the next start issues new ones and restarts the pods."""
    world.maintenance.certificate_generations[host.name] += 1
    for path in _list_files(host).values():
        host.files.remove(path)
    host.files.add_file(f"{host.data_dir}/force-restart", b"", 0o600)


@replayable("certificates-rotated")
def _replay_rotation(world: World, action: Action) -> None:
    """Delete the node's leaves."""
    delete_certificates(world, world.hosts[action.node])


@replayable("certificates-renewed")
def _replay_renewal(world: World, action: Action) -> None:
    """Count the node's certificates as renewed."""
    record_renewal(world, world.hosts[action.node])
