"""The definition of the inventory keys that describe the site of the built-in runbook."""

from typing import Final

from rke2_acceptance.inventory import values
from rke2_acceptance.inventory.schema.structure import Key, ListOf, MapOf, Required, Table
from rke2_acceptance.inventory.site import GroupVars

_ALWAYS = Required.ALWAYS

VM_KEYS: Final = {
    "proxmox_node": Key(values.read_word, "The Proxmox node that runs this VM."),
    "vm_id": Key(values.define_integer(100, 999_999_999), "The Proxmox ID of this VM."),
}

_GATEWAY: Final = {
    "name": Key(values.read_host_name, "The name of the gateway.", _ALWAYS),
    "address": Key(values.read_address, "Its address in the nodes' network."),
    **VM_KEYS,
}

_KEEPALIVED: Final = {
    "vrid": Key(values.define_integer(1, 255), "The virtual router ID.", _ALWAYS),
    "interface": Key(values.read_interface_name, "The interface that gets the VIP.", _ALWAYS),
    "advert_int": Key(values.define_integer(1, 255), "The seconds between adverts.", _ALWAYS),
    "script": Key(values.read_absolute_path, "The script that checks the API.", _ALWAYS),
    "script_interval": Key(values.define_integer(1, 3600), "The seconds between checks.", _ALWAYS),
    "fall": Key(values.define_integer(1, 100), "The failures until a server is down.", _ALWAYS),
    "rise": Key(values.define_integer(1, 100), "The successes until a server is up.", _ALWAYS),
}

_CEPH: Final = {
    "monitors": Key(ListOf(values.read_address), "The addresses of the monitors.", _ALWAYS),
    "ports": Key(ListOf(values.read_port), "The ports of the monitors.", _ALWAYS),
    "gateway_interface": Key(
        values.read_interface_name, "The gateway's interface in the Ceph network.", _ALWAYS
    ),
    "pool": Key(values.read_word, "The RBD pool of the volumes.", _ALWAYS),
    "storage_class": Key(values.read_word, "The StorageClass of the volumes.", _ALWAYS),
}

_TOFU: Final = {
    "host": Key(
        values.define_choice({host: host for host in ("bastion", "controller")}),
        "Where OpenTofu runs. The controller is the workstation.",
        _ALWAYS,
    ),
    "program": Key(values.read_bastion_path, "The path of OpenTofu, if it is not on the PATH."),
    "chdir": Key(values.read_line, "The directory of the configuration.", _ALWAYS),
    "plan": Key(values.read_word, "The name of the saved plan in that directory.", _ALWAYS),
    "resource": Key(values.read_line, "The resource address of the gateway.", _ALWAYS),
    "nics": Key(values.read_dotted_path, "The path to the resource's interfaces.", _ALWAYS),
    "bridge": Key(values.read_interface_name, "The bridge of the new interface.", _ALWAYS),
    "ip_config": Key(values.read_dotted_path, "The path to the resource's cloud-init addresses."),
}

_PROXMOX_NODE: Final = {
    "address": Key(values.read_host, "Its address, as it is reached from the bastion.", _ALWAYS),
    "port": Key(values.read_port, "The port of its SSH server.", default=22),
    # Proxmox's own form of a user, such as root@pam, is not a login name.
    "user": Key(
        values.define_text(r"[a-z_][a-z0-9_.-]{0,31}", "a login name such as ubuntu", str),
        "The user to log in as. The default is the bastion's user.",
    ),
}

_GROUP_VARS: Final = {
    "file": Key(
        values.read_relative_path,
        "The variables file in the infrastructure checkout.",
        default="ansible/inventories/prod/group_vars/all.yml",
    ),
    **{
        fact: Key(values.read_word, f"The Ansible variable that holds `{fact}`.")
        for fact in GroupVars.FACTS
    },
}

TOP_LEVEL_KEYS: Final = {
    "keepalived": Key(Table(_KEEPALIVED), "The settings that keepalived must have."),
    "gateway": Key(Table(_GATEWAY), "The NAT gateway between the nodes and Ceph."),
    "hosts_json": Key(values.read_local_path, "An Ansible hosts.json that has the addresses."),
    "controller": Key(MapOf(values.read_local_path), "Paths on the workstation."),
    "commits": Key(MapOf(values.read_commit_id), "The commit that each checkout must contain."),
    "names": Key(MapOf(values.read_reference), "The names of objects that gates look for."),
    "ceph": Key(Table(_CEPH), "The external Ceph cluster."),
    "tofu": Key(Table(_TOFU), "The saved OpenTofu plan that connects the gateway to Ceph."),
    "proxmox": Key(
        MapOf(
            Table(_PROXMOX_NODE), values.WORD_PATTERN, "a Proxmox node as `proxmox_node` names it"
        ),
        "The Proxmox nodes that may be asked about VM snapshots.",
    ),
    "group_vars": Key(Table(_GROUP_VARS), "The Ansible variables that must agree with this file."),
}
