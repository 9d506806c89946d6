"""Faults of the Ceph network, the storage, the CSI driver and the encryption of Secrets."""

from base64 import b64encode
from collections.abc import Mapping
from datetime import timedelta
from functools import partial

from rke2_acceptance.lab.api.objects import build_object, format_timestamp
from rke2_acceptance.lab.components.ceph import network as ceph_lan
from rke2_acceptance.lab.components.ceph import tofu
from rke2_acceptance.lab.components.ceph.storage import CSI_SECRET, STORAGE_CLASS
from rke2_acceptance.lab.components.preconditions.checkouts import (
    COMMITS_SINCE,
    build_infrastructure_history,
)
from rke2_acceptance.lab.faults.registry import (
    FaultError,
    fault,
    register_simple_fault,
    require_choice,
)
from rke2_acceptance.lab.model.host import InterfaceAddress
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World

_STORAGE_FORMATS = ("aescbc", "empty", "json", "kms", "plaintext", "secretbox")
_register_network_fault, _register_storage_fault = (
    partial(register_simple_fault, "ceph_lan"),
    partial(register_simple_fault, "storage"),
)

_register_network_fault(
    "ceph-leg-missing",
    "Ceph routing is enabled, but the gateway has no interface on the Ceph network",
    has_interface=False,
)
_register_network_fault(
    "ceph-leg-unplugged", "the gateway's Ceph interface is up but has no link", unplugged=True
)
_register_network_fault(
    "ceph-no-return-route",
    "the Ceph network has no route back to the nodes",
    has_return_route=False,
)
_register_network_fault(
    "ceph-packets-filtered",
    "the gateway's rp_filter drops what the monitors send",
    rp_filter_blocks_monitors=True,
)
_register_network_fault(
    "nat-everywhere", "the gateway masquerades on every interface", nat_everywhere=True
)
_register_storage_fault(
    "volumes-forget", "data written to a volume is lost when the pod is deleted", loses_data=True
)
_register_storage_fault(
    "images-half-removed",
    "the removal of a deleted claim's image is interrupted",
    interrupts_image_removal=True,
)
_register_storage_fault(
    "volume-stays",
    "the image of a deleted claim is removed, but its PersistentVolume remains",
    retains_volumes=True,
)
_register_storage_fault(
    "rbd-fails", "rbd cannot reach the Ceph cluster from the host", rbd_fails=True
)
_register_storage_fault(
    "csi-errors",
    "the CSI driver logs a transient error for each volume that it creates",
    logs_transient_errors=True,
)
_register_storage_fault(
    "csi-errors-last",
    "the CSI driver fails to clean up after a deleted volume and gives up",
    cleanup_fails=True,
)
_register_storage_fault(
    "csi-restarts", "the driver restarts when it has removed a volume", driver_restarts=True
)
_register_storage_fault(
    "csi-silent",
    "the driver's log level is so low that its logs name no volume",
    logging_disabled=True,
)


@fault("volumes-not-provisioned", "claims stay Pending because Ceph is unreachable")
def volumes_not_provisioned(world: World) -> None:
    """Stop provisioning. A finished cluster also has a claim that has waited for an hour."""
    world.storage.can_provision = False
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": STORAGE_CLASS}
    _add_waiting(world, "PersistentVolumeClaim", spec, {})


@fault("volumes-not-mounted", "no node can map an image, so Bound claims cannot be mounted")
def volumes_not_mounted(world: World) -> None:
    """Stop mounting. A finished cluster also has a pod that has waited for an hour."""
    world.storage.can_mount = False
    mounts = [{"name": "data", "mountPath": "/data"}]
    spec = {
        "nodeName": (world.layout.workers or world.layout.control_planes)[0].name,
        "containers": [{"name": "app", "image": "nginx:alpine", "volumeMounts": mounts}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "database"}}],
    }
    since = format_timestamp(world.now() - timedelta(hours=1))
    waiting = {"waiting": {"reason": "ContainerCreating"}}
    status = {
        "conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": since}],
        "containerStatuses": [{"name": "app", "ready": False, "restartCount": 0, "state": waiting}],
    }
    _add_waiting(world, "Pod", spec, status)


def _add_waiting(world: World, kind: str, spec: object, status: Mapping[str, object]) -> None:
    """Add the object default/database, which has been Pending for an hour, from phase G on."""
    if world.phase.has_reached(Phase.G):
        created, uid = world.now() - timedelta(hours=1), world.seed.derive_uuid(kind, "database")
        item = build_object(kind, "default", "database", created, uid, labels={})
        world.objects.put(item | {"spec": spec, "status": {"phase": "Pending", **status}})


@fault("ceph-not-flipped", "the reviewed branch does not enable the gateway's Ceph routing yet")
def inject_ceph_routing_disabled(world: World) -> None:
    """Disable Ceph routing in Git and remove the gateway's Ceph interface."""
    inject_checkout_behind(world, "both")
    world.ceph_lan.has_interface = False


@fault("checkout-behind", "the checkout on the bastion, the workstation or both lacks a change")
def inject_checkout_behind(world: World, where: str = "bastion", lacks: str = "routing") -> None:
    """Go back to before the commit that enables `routing`, or that fills in the `csi` settings."""
    require_choice("where", where, ("bastion", "workstation", "both"))
    count = COMMITS_SINCE[require_choice("lacks", lacks, COMMITS_SINCE)]
    if where != "bastion":
        world.operations.workstation_missing_commits = count
    if where != "workstation":
        commits = build_infrastructure_history(world.layout).commits[:-count]
        for repository in world.operations.repositories.values():
            repository.parents = dict(zip(commits, [None, *commits], strict=False))
            repository.head = commits[-1]
            repository.origin_main = commits[-1]


@fault("gateway-second-address", "the nodes route through a second address of the gateway")
def inject_gateway_second_address(world: World, address: str = "10.72.0.1") -> None:
    """Add the address. As on Linux, the gateway still answers a traceroute from its first one."""
    gateway = world.layout.gateway
    if gateway is None:
        raise FaultError("this cluster has no gateway")
    prefix_length = world.layout.get_subnet(gateway.address).prefixlen
    world.hosts[gateway.name].addresses.append(InterfaceAddress(address, prefix_length))
    world.ceph_lan.second_lan_address = address


@fault("ceph-address-claimed", "another machine answers ARP for the gateway's address")
def inject_ceph_address_conflict(
    world: World, mac: str = "bc:24:11:66:66:66", *, wins: bool = False
) -> None:
    """Add a second owner of the address. If it `wins`, the monitors send their replies to it."""
    world.ceph_lan.has_return_route &= not wins
    world.ceph_lan.conflicting_mac = mac


@fault("strangers-filtered", "the gateway's reverse-path filter drops unrelated packets")
def inject_unrelated_packet_drops(world: World, packets: int = 3) -> None:
    """Increase the drop counter by `packets` on every read, regardless of any ping."""
    world.ceph_lan.unrelated_drops_per_read = packets


@fault("ceph-rule-missing", "the gateway does not accept one direction: `out` or `back`")
def inject_ceph_rule_missing(world: World, way: str = "back") -> None:
    """Remove one of the gateway's two forwarding rules for Ceph."""
    if way not in {"out", "back"}:
        raise FaultError(f"`way` is out or back, not `{way}`")
    setattr(world.ceph_lan, f"forward_{way}", False)


@fault("ceph-set-elements", "the gateway's set `ceph_net` contains these networks")
def inject_ceph_set_elements(world: World, networks: list[str]) -> None:
    """Replace the elements of the nftables set without changing the rules."""
    world.ceph_lan.nft_set_elements = [str(network) for network in networks]


@fault("ceph-ports", "the monitors listen on these ports only")
def inject_ceph_ports(world: World, ports: list[str]) -> None:
    """Make the monitors refuse connections on all other ports."""
    for monitor in world.ceph_lan.monitor_ports:
        world.ceph_lan.monitor_ports[monitor] = {int(port) for port in ports}


@fault("ceph-monitor-silent", "a monitor is powered off, and the gateway reports it as unreachable")
def inject_ceph_monitor_down(world: World, monitor: str = ceph_lan.MONITOR_ADDRESS) -> None:
    """Power off a monitor, so that the gateway's ARP requests get no reply."""
    world.ceph_lan.powered_off_monitors.add(monitor)


@fault("ceph-osd-blocked", "the firewall of an OSD's host drops the nodes' packets")
def inject_ceph_osd_blocked(world: World) -> None:
    """Cut off one OSD, so that claims hang although the monitors answer."""
    world.ceph_lan.blocked_osd_hosts.add(world.ceph_lan.osd_hosts[-1])
    volumes_not_provisioned(world)


@fault("tofu-plan-missing", "there is no saved plan on ops01")
def inject_tofu_plan_missing(world: World) -> None:
    """Remove the saved plan, as if `tofu plan` had been run without -out."""
    world.bastion.files.remove(tofu.get_plan_path(world))


@fault("tofu-plan", f"the saved plan is one of these variants: {', '.join(tofu.PLAN_VARIANTS)}")
def inject_tofu_plan_variant(world: World, how: str) -> None:
    """Replace the saved plan with one made from other variables or another state."""
    require_choice("how", how, tofu.PLAN_VARIANTS)
    world.bastion.files.add_file(
        tofu.get_plan_path(world),
        tofu.build_plan_file(world, how),
        0o600,
        world.bastion.machine.user,
    )


@fault("at-rest", f"etcd stores Secrets as {', '.join(_STORAGE_FORMATS)}, regardless of the status")
def inject_secret_storage_format(
    world: World, form: str, namespace: str = "", name: str = ""
) -> None:
    """Set the format in which etcd stores one Secret, or all of them.

    The status `Enabled` does not mean that existing Secrets were rewritten.
    """
    require_choice("form", form, _STORAGE_FORMATS)
    if bool(namespace) != bool(name):
        raise FaultError("`namespace` and `name` must be given together")
    world.storage.secret_format_overrides[namespace, name] = form


@fault("images-stay", "the image of a deleted claim stays in the pool, or in its trash")
def inject_leftover_images(world: World, *, trash: bool = False) -> None:
    """Retain the images of deleted claims, or move them to a trash that is never emptied."""
    world.storage.retains_images, world.storage.moves_images_to_trash = not trash, trash


@fault("no-rbd-host", "others manage Ceph, so the inventory has no `names.rbd_host`")
def inject_no_rbd_host(world: World) -> None:
    """Leave the login to Ceph out of the inventory, so that F2.d must be attested."""
    world.storage.has_rbd_host = False


@fault("volumes-are-no-rbd", "pods mount this device for their claims, for example tmpfs")
def inject_non_rbd_volumes(world: World, device: str = "tmpfs") -> None:
    """Back volumes with a device that can be written and read but is not on Ceph."""
    world.storage.device = device


@fault("ceph-user-is-admin", "the CSI driver's Secret names the Ceph admin user")
def inject_ceph_user_is_admin(world: World) -> None:
    """Give the CSI driver the admin user, which has full access to every pool."""
    if secret := world.storage.pending_secrets.get(CSI_SECRET):
        secret["data"]["userID"] = b64encode(b"admin").decode()
