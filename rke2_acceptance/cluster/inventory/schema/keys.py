"""The definition of every key of an inventory: its type, its default and its description.

The reader and the JSON Schema are both derived from `INVENTORY`. Run `make docs` after a change.
The rules that involve several keys are in the `validation` module.
"""

from dataclasses import dataclass, fields, replace
from enum import Enum, auto
from typing import Any, Final

from rke2_acceptance.cluster.inventory import values
from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.inventory.cluster import ROLES_BY_NAME, GroupVars, StopMethod
from rke2_acceptance.cluster.inventory.health_checks import find_check
from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.cluster.inventory.parts import (
    BUNDLED_PARTS,
    DEFAULT_POD_RANGE,
    DEFAULT_SERVICE_RANGE,
    LISTED_PARTS,
    Cni,
    Part,
)
from rke2_acceptance.cluster.inventory.values import Scalar
from rke2_acceptance.common.messages.text import sanitize
lazy from rke2_acceptance.cluster.inventory.document import YamlValue

MAX_INTEGER_LIMIT: Final = 1024**3
MAX_PARALLEL_COMMANDS: Final = 8
STOP_METHOD_ADVICE: Final = (
    "expected `killall` (systemctl stop, then rke2-killall.sh: a real outage) or `unit` "
    "(systemctl stop alone, which leaves etcd and the API running and proves no outage); "
    "there is no default because it decides what a drill does to a server"
)
DEFAULT_IMAGES: Final = {
    "dns_check": "registry.k8s.io/e2e-test-images/jessie-dnsutils:1.7",
    "sched_check": "registry.k8s.io/e2e-test-images/busybox:1.36.1-1",
    "dns_utils": "busybox:1.36",
    "netpol_web": "nginx:1.27",
    "netpol_probe": "busybox:1.36",
    "ceph_writer": "nginx:alpine",
}
"""The images of the test pods, as the built-in runbook names them."""


class Required(Enum):
    """When a table must have a key."""

    NEVER = auto()
    ALWAYS = auto()
    FOR_RUNBOOK = auto()


@dataclass(frozen=True, slots=True)
class Key:
    """The definition of a key.

    Attributes:
        type: The type of its value.
        description: What it means, for editors and for the comments of a written inventory.
        required: When it must be present.
        default: The value that applies if it is absent, as it would be written in the file.
        advice: What the error for a missing key adds.
    """

    type: ValueType
    description: str
    required: Required = Required.NEVER
    default: str | float | bool | None = None
    advice: str = ""


@dataclass(frozen=True, slots=True)
class Table:
    """A table with fixed keys. If it has a `shorthand`, one text may stand for several keys."""

    keys: dict[str, Key]
    shorthand: Scalar[dict[str, Any]] | None = None


@dataclass(frozen=True, slots=True)
class ListOf:
    """A list. With `allow_single`, a single element may be written without the brackets."""

    element: Scalar[Any] | Table
    allow_empty: bool = False
    allow_single: bool = False


@dataclass(frozen=True, slots=True)
class MapOf:
    """A table whose keys the operator chooses. `expected` describes their `pattern`."""

    element: Scalar[Any] | Table
    pattern: str = r"[a-z0-9][a-z0-9_.-]{0,62}"
    expected: str = "lower-case letters, digits, `_`, `.` and `-`"


type ValueType = Scalar[Any] | Table | ListOf | MapOf


_ALWAYS = Required.ALWAYS
_FOR_RUNBOOK = Required.FOR_RUNBOOK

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
    "resource": Key(
        values.read_line,
        "The resource address of the gateway, as `tofu state list` shows it. By default, or if "
        "the plan has no such resource, the gateway is found by its VM ID.",
    ),
    "nics": Key(
        values.read_dotted_path,
        "The dotted path to the resource's interfaces in `tofu show -json`, such as "
        "`network_device` with bpg/proxmox or `input.nics` with terraform_data. A number selects "
        "an element of a list, counting from 0. Each interface must have `bridge` and `firewall`.",
        _ALWAYS,
    ),
    "bridge": Key(values.read_interface_name, "The bridge of the new interface.", _ALWAYS),
    "ip_config": Key(
        values.read_dotted_path,
        "The dotted path to the resource's cloud-init addresses, which may gain the allocated "
        "address. Without this key, they must not change.",
    ),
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
        "The variables file in the infrastructure checkout. Role defaults and host variables are "
        "not read, and a template such as {{ vip }} cannot be compared.",
        default="ansible/inventories/prod/group_vars/all.yml",
    ),
    **{
        fact: Key(values.read_word, f"The Ansible variable that holds `{fact}`.")
        for fact in GroupVars.FACTS
    },
}

_TOP_LEVEL_KEYS: Final = {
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


def _read_check_or_code(value: YamlValue) -> str:
    """Read the ID or name of a health check, or a finding code, and return it in ID form."""
    text = values.read_text(value)
    name, dot, kind = text.partition(".")
    check = find_check(name)
    if check is None:
        raise value.location.error(
            f"there is no health check `{sanitize(name, 40)}`; expected an id such as H16, a name "
            "such as nodes, or the code of a finding such as H11.memory"
        )
    if dot and f"{check.id}.{kind}" not in check.codes:
        raise value.location.error(
            f"{check.id} has no finding with the code `{sanitize(text, 40)}`; expected one of "
            + ", ".join([check.id, *check.codes])
        )
    return f"{check.id}{dot}{kind}"


def _define_limit(name: str, default: float) -> Key:
    """Define a key of the `limits` table. Its default tells whether it is an integer."""
    maximum = MAX_PARALLEL_COMMANDS if name == "parallel_commands" else MAX_INTEGER_LIMIT
    is_integer = isinstance(default, int)
    value_type = values.define_integer(1, maximum) if is_integer else values.read_positive_number
    return Key(value_type, "See docs/limits.md.", default=default)


_CREDENTIALS: Final = {
    "user": Key(values.read_user_name, "The user to log in as."),
    "port": Key(values.read_port, "The port of the SSH server.", default=22),
    "key": Key(values.read_local_path, "The private key file. Without it, the SSH agent is used."),
    "known_hosts": Key(values.read_local_path, "The file with the trusted host keys."),
}
_DESTINATION: Final = {
    "alias": Key(values.read_alias, "A host of your SSH configuration, whose settings apply."),
    "address": Key(values.read_host, "The IP address or DNS name that SSH connects to."),
}
_SUDO: Final = Key(values.read_boolean, "Whether privileged commands need sudo.", default=True)
_VIA: Final = Key(values.read_host_name, "The node through which the other nodes are reached.")

_SSH: Final = Table(
    {
        **_CREDENTIALS,
        "sudo": _SUDO,
        "config": Key(values.read_local_path, "The SSH configuration file that defines aliases."),
        "jump": Key(
            ListOf(
                Table(_DESTINATION | _CREDENTIALS, values.read_destination),
                allow_empty=True,
                allow_single=True,
            ),
            "The jump hosts in front of the bastion or the nodes, outermost first.",
        ),
        "via": _VIA,
    }
)

_PATHS: Final = {
    name: Key(values.read_absolute_path, description, default=getattr(Rke2Paths(), name))
    for name, description in {
        "prefix": "The directory that contains bin/rke2.",
        "data_dir": "The value of RKE2's data-dir setting.",
        "kubeconfig": "The admin kubeconfig that a server writes.",
    }.items()
}
_RKE2: Final = Table(
    {
        **_PATHS,
        "profile": Key(
            values.define_choice({"cis": "cis"}),
            "RKE2 runs with the CIS profile, which restricts pods.",
        ),
        "disabled": Key(
            ListOf(
                values.define_choice({part.value: part for part in sorted(BUNDLED_PARTS)}),
                allow_empty=True,
            ),
            "The bundled components that are turned off.",
        ),
    }
)

_BASTION: Final = Table(
    {
        "name": Key(values.read_host_name, "The name of the bastion in reports.", _ALWAYS),
        **_DESTINATION,
        **_CREDENTIALS,
        "sudo": _SUDO,
        "lan_address": Key(values.read_address, "Its address in the nodes' network.", _FOR_RUNBOOK),
        **VM_KEYS,
    }
)

_NODE: Final = Table(
    {
        "name": Key(values.read_host_name, "The name that `kubectl get nodes` shows.", _ALWAYS),
        "role": Key(
            values.define_choice(ROLES_BY_NAME, "server or agent"),
            "Whether the node runs rke2-server or rke2-agent.",
            _ALWAYS,
        ),
        "address": Key(values.read_host, "Its IP address or DNS name inside the cluster."),
        "other_addresses": Key(
            ListOf(values.read_ip_address, allow_empty=True, allow_single=True),
            "Its further internal IP addresses, such as the IPv6 address of a dual-stack node.",
        ),
        "etcd": Key(values.read_boolean, "Whether this server runs etcd.", default=True),
        "api_server": Key(values.read_boolean, "Whether this server runs the API.", default=True),
        "machine_id": Key(
            values.read_machine_id, "Nothing runs with sudo until the host has shown this ID."
        ),
        "ssh": Key(
            Table(
                {
                    **_DESTINATION,
                    **_CREDENTIALS,
                    "sudo": _SUDO,
                    "via": Key(_VIA.type, "The node or bastion through which it is reached."),
                },
                values.read_destination,
            ),
            "An SSH alias, or the SSH settings of this node.",
        ),
        "rke2": Key(Table(_PATHS), "Where RKE2 is installed on this node."),
        "vip_priority": Key(values.define_integer(1, 254), "The server's keepalived priority."),
        "label": Key(
            values.read_label, "The label of an agent of another pool, instead of `worker_label`."
        ),
        **VM_KEYS,
    }
)

_RANGES: Final = ListOf(values.read_ranges, allow_single=True)
NETWORK: Final = Table(
    {
        "endpoint": Key(values.read_endpoint, "The shared endpoint of the API, as host[:port]."),
        "vip": Key(values.read_vip, "The address that moves between the servers.", _FOR_RUNBOOK),
        "cni": Key(values.define_choice({cni.value: cni for cni in Cni}), "The network plugin."),
        "pods": Key(_RANGES, "RKE2's cluster-cidr.", _FOR_RUNBOOK, DEFAULT_POD_RANGE),
        "services": Key(_RANGES, "RKE2's service-cidr.", _FOR_RUNBOOK, DEFAULT_SERVICE_RANGE),
        "domain": Key(values.read_domain, "RKE2's cluster-domain.", default="cluster.local"),
        "node_lan": Key(values.read_cidr, "The network that contains every node.", _FOR_RUNBOOK),
        "tls_san": Key(
            ListOf(values.read_certificate_name, allow_empty=True),
            "The names and addresses that the API's certificate must have.",
            _FOR_RUNBOOK,
        ),
        "api_port": Key(values.read_port, "The port of each API server.", default=6443),
        "supervisor_port": Key(values.read_port, "The port of each supervisor.", default=9345),
        "ceph": Key(values.read_cidr, "The network of Ceph's monitors."),
    }
)

_WAIVER: Final = Table(
    {
        "check": Key(
            values.Scalar(_read_check_or_code, values.read_line.schema),
            "The ID or name of a health check, or the code of a finding.",
            _ALWAYS,
        ),
        "object": Key(values.read_line, "The object of the finding. * is a wildcard.", _ALWAYS),
        "who": Key(values.read_line, "The person who accepts the finding.", _ALWAYS),
        "until": Key(values.read_date, "The date on which the waiver expires.", _ALWAYS),
    }
)
_NAMESPACE: Final = values.define_text(
    r"[a-z0-9*-]{1,63}", 'a namespace such as argocd or a pattern such as "ceph-*"', str
)
_HEALTH: Final = Table(
    {
        "accept": Key(
            ListOf(_WAIVER, allow_empty=True), "Waivers, which turn known findings into warnings."
        ),
        "platform_namespaces": Key(
            ListOf(_NAMESPACE), "The namespaces whose workloads can fail a health check."
        ),
        "read_pod_logs": Key(
            values.read_boolean,
            "Whether the logs of the platform's failing pods are read to find the cause.",
            default=True,
        ),
    }
)

_PART: Final = values.define_choice({part.value: part for part in Part if part in LISTED_PARTS})

INVENTORY: Final = Table(
    {
        "name": Key(values.read_name, "The name of the cluster and of its reports.", _ALWAYS),
        "parts": Key(
            ListOf(_PART, allow_empty=True),
            "The optional parts that the cluster has. Checks of other parts are left out.",
        ),
        "rehearsal": Key(values.read_boolean, "Whether a lab wrote this file.", default=False),
        "stop_method": Key(
            values.define_choice({method.value: method for method in StopMethod}),
            "How a drill stops a server. `killall` runs rke2-killall.sh, which ends every "
            "container on that server, including your workloads.",
            _FOR_RUNBOOK,
            advice=STOP_METHOD_ADVICE,
        ),
        "outage_target": Key(_VIA.type, "The server that C.6 stops. By default it chooses one."),
        "versions": Key(MapOf(values.read_line), "The versions that are expected to run."),
        "ssh": Key(_SSH, "How to log in. A host can override these settings."),
        "bastion": Key(_BASTION, "The host through which the nodes are reached.", _FOR_RUNBOOK),
        "admin_node": Key(_VIA.type, "The node on which probes start and the lock is kept."),
        "rke2": Key(_RKE2, "How RKE2 is installed."),
        "network": Key(NETWORK, "The API endpoint and the cluster's networks.", _FOR_RUNBOOK),
        "nodes": Key(ListOf(_NODE), "All servers and agents of the cluster.", _ALWAYS),
        "worker_label": Key(
            values.read_label,
            "The label of agents without `label`.",
            _FOR_RUNBOOK,
        ),
        "control_plane_taint": Key(
            values.read_taint, "A taint that every server has.", _FOR_RUNBOOK
        ),
        "images": Key(MapOf(values.read_reference), "The container images of the test pods."),
        "operations": Key(MapOf(values.read_bastion_path), "Paths on the bastion or admin node."),
        **_TOP_LEVEL_KEYS,
        "gates": Key(
            ListOf(values.read_local_path, allow_empty=True),
            "Directories with your own gates and phases. Their Python files are run.",
        ),
        "health": Key(_HEALTH, "The settings of the health checks."),
        "limits": Key(
            Table(
                {
                    field.name: _define_limit(field.name, field.default)
                    for field in fields(Limits)
                    if isinstance(field.default, int | float)
                }
            ),
            "Timeouts and thresholds, in seconds unless the name says otherwise.",
        ),
    }
)

SETTINGS: Final = Table(
    {
        name: replace(INVENTORY.keys[name], required=Required.NEVER)
        for name in ("name", "versions", "images", "health", "limits")
    }
)
"""The keys of an inventory without nodes, whose cluster is discovered."""
