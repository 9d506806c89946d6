"""Writes what each machine needs before it boots: its name, keys, interfaces and firewall."""

import shutil

from machines import dirs, gateway, render, ssh_keys, topology
lazy from machines.container import Container
lazy from machines.ssh_keys import SshKey


def write_ssh_keys() -> dict[str, SshKey]:
    """Write the operator's SSH key and known_hosts, and return each machine's new host key."""
    keys = dirs.make_private_dir(dirs.get_state_dir() / "keys")
    client = ssh_keys.generate_ssh_key()
    dirs.write_private_file(keys / "id_ed25519", client.private)
    dirs.write_private_file(keys / "id_ed25519.pub", f"{client.public}\n")
    machines = topology.list_running_machines(topology.Phase.F)
    hosts = {machine.name: ssh_keys.generate_ssh_key() for machine in machines}
    addresses = {machine.name: [str(machine.address)] for machine in machines}
    addresses[topology.BASTION.name].insert(0, str(topology.WAN_BASTION.ip))
    dirs.write_private_file(
        dirs.get_state_dir() / "known_hosts", ssh_keys.render_known_hosts(hosts, addresses)
    )
    return hosts


def write_boot_files(container: Container, host_key: SshKey) -> None:
    """Write the files that a machine needs for its first boot."""
    machine = container.machine
    client = (dirs.get_state_dir() / "keys/id_ed25519.pub").read_text()
    container.write_file("/etc/hostname", f"{machine.name}\n")
    container.write_file("/etc/hosts", render.render_hosts_file(machine))
    container.write_file("/etc/machines-lab/interfaces", render.render_interfaces(machine))
    container.write_file("/etc/ssh/ssh_host_ed25519_key", host_key.private, mode=0o600)
    container.write_file("/etc/ssh/ssh_host_ed25519_key.pub", f"{host_key.public}\n")
    container.write_file(
        f"/home/{topology.SSH_USER}/.ssh/authorized_keys", client, mode=0o600, owner=1000
    )
    home = container.upper_dir / "home" / topology.SSH_USER
    for directory, mode in ((home, 0o750), (home / ".ssh", 0o700)):
        directory.chmod(mode)
        shutil.chown(directory, 1000, 1000)
    if machine in topology.CONTROL_PLANES:
        # A real server has cores of its own. Here, a burst of kubectl processes would otherwise
        # delay etcd and the API server for long enough that a drill measures an outage.
        container.write_file("/etc/systemd/system/ssh.service.d/nice.conf", "[Service]\nNice=10\n")
    if machine == topology.BASTION:
        container.write_file(
            gateway.NFTABLES_CONF_PATH, render.render_bastion_firewall(), mode=0o755
        )
    if machine == topology.GATEWAY:
        gateway.write_gateway_boot_files()
    if machine in topology.WAN_ADDRESSES:
        wants = container.upper_dir / "etc/systemd/system/sysinit.target.wants/nftables.service"
        wants.parent.mkdir(parents=True, exist_ok=True)
        wants.symlink_to("/lib/systemd/system/nftables.service")
