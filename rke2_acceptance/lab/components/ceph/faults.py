"""Faults of the way to Ceph, of the storage and its driver, and of Secrets as etcd keeps them."""

from base64 import b64encode
from collections.abc import Mapping
from datetime import timedelta
from functools import partial

from rke2_acceptance.lab.api.builders import build_object, format_timestamp
from rke2_acceptance.lab.components.ceph import network as ceph_lan
from rke2_acceptance.lab.components.ceph import tofu_plan
from rke2_acceptance.lab.components.ceph.storage import CSI_SECRET, STORAGE_CLASS
from rke2_acceptance.lab.components.fault_helpers import register_simple_fault, require_choice
from rke2_acceptance.lab.faults.registry import FaultError, fault
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World

_STORAGE_FORMATS = ("aescbc", "empty", "json", "kms", "plaintext", "secretbox")
_register_network_fault, _register_storage_fault = (
    partial(register_simple_fault, "ceph_lan"),
    partial(register_simple_fault, "storage"),
)

_register_network_fault(
    "ceph-leg-missing",
    "the switch is on, but the gateway has no leg towards Ceph",
    has_interface=False,
)
_register_network_fault(
    "ceph-leg-unplugged", "the gateway's leg towards Ceph is up and has no link", unplugged=True
)
_register_network_fault(
    "ceph-no-return-route",
    "the Ceph side does not know the way back to the nodes",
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
    "volumes-forget", "what was written to a volume is lost with the pod", loses_data=True
)
_register_storage_fault(
    "images-half-removed",
    "the removal of a deleted claim's image is cut off",
    interrupts_image_removal=True,
)
_register_storage_fault(
    "volume-stays", "the image of a deleted claim goes, its volume stays", retains_volumes=True
)
_register_storage_fault(
    "rbd-fails", "rbd cannot reach the Ceph cluster from the host", rbd_fails=True
)
_register_storage_fault(
    "csi-errors",
    "the driver logs an error of each volume it makes, and goes on",
    logs_transient_errors=True,
)
_register_storage_fault(
    "csi-errors-last",
    "the driver cannot clean up behind a volume, and gives up",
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


@fault("volumes-not-provisioned", "claims stay Pending: Ceph does not answer")
def volumes_not_provisioned(world: World) -> None:
    """Stop provisioning. A finished cluster also has a claim that has waited for an hour."""
    world.storage.can_provision = False
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": STORAGE_CLASS}
    _add_waiting(world, "PersistentVolumeClaim", spec, {})


@fault("volumes-not-mounted", "no node can map an image: Bound is not mountable")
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


@fault("ceph-not-flipped", "the reviewed line does not switch the gateway's Ceph routing on yet")
def inject_ceph_routing_disabled(world: World) -> None:
    """Nothing was made either."""
    world.ceph_lan.routing_enabled = world.ceph_lan.has_interface = False


@fault("ceph-address-claimed", "another machine answers ARP for the gateway's address")
def inject_ceph_address_conflict(
    world: World, mac: str = "bc:24:11:66:66:66", *, wins: bool = False
) -> None:
    """Add a second owner of the address. If it `wins`, the monitors send their replies to it."""
    world.ceph_lan.has_return_route &= not wins
    world.ceph_lan.conflicting_mac = mac


@fault("strangers-filtered", "the gateway's reverse-path filter drops somebody else's packets")
def inject_unrelated_packet_drops(world: World, packets: int = 3) -> None:
    """All the time, whoever pings."""
    world.ceph_lan.unrelated_drops_per_read = packets


@fault("ceph-rule-missing", "the gateway does not accept one direction: `out` or `back`")
def inject_ceph_rule_missing(world: World, way: str = "back") -> None:
    """One of the two rules is not there."""
    if way not in {"out", "back"}:
        raise FaultError(f"`way` is out or back, not `{way}`")
    setattr(world.ceph_lan, f"forward_{way}", False)


@fault("ceph-set-elements", "the gateway's set `ceph_net` contains these networks")
def inject_ceph_set_elements(world: World, networks: list[str]) -> None:
    """The rules stay as they are."""
    world.ceph_lan.nft_set_elements = [str(each) for each in networks]


@fault("ceph-ports", "the monitors listen on these ports only")
def inject_ceph_ports(world: World, ports: list[str]) -> None:
    """The others refuse."""
    for monitor in world.ceph_lan.monitor_ports:
        world.ceph_lan.monitor_ports[monitor] = {int(port) for port in ports}


@fault("ceph-monitor-silent", "a monitor is switched off: the gateway says that it is not there")
def inject_ceph_monitor_down(world: World, monitor: str = ceph_lan.MONITOR_ADDRESS) -> None:
    """Nobody answers the gateway's ARP."""
    world.ceph_lan.powered_off_monitors.add(monitor)


@fault("tofu-plan-missing", "there is no saved plan on ops01")
def inject_tofu_plan_missing(world: World) -> None:
    """Nobody planned with -out."""
    world.bastion.files.remove(tofu_plan.PLAN_PATH)


@fault("tofu-plan", f"the saved plan is another one: {', '.join(tofu_plan.PLAN_VARIANTS)}")
def inject_tofu_plan_variant(world: World, how: str) -> None:
    """Planned from other variables, or in other circumstances."""
    require_choice("how", how, tofu_plan.PLAN_VARIANTS)
    world.bastion.files.add_file(
        tofu_plan.PLAN_PATH, tofu_plan.build_plan_file(world, how), 0o600, layout.SSH_USER
    )


@fault("at-rest", f"etcd keeps Secrets as {', '.join(_STORAGE_FORMATS)}, whatever the status says")
def inject_secret_storage_format(
    world: World, form: str, namespace: str = "", name: str = ""
) -> None:
    """All Secrets, or one: `Enabled` does not mean that old ones were written anew."""
    require_choice("form", form, _STORAGE_FORMATS)
    if bool(namespace) != bool(name):
        raise FaultError("`namespace` and `name` come together")
    world.storage.secret_format_overrides[namespace, name] = form


@fault("images-stay", "the image of a deleted claim stays in the pool, or in its trash")
def inject_leftover_images(world: World, *, trash: bool = False) -> None:
    """A class that retains, or a trash that nobody empties."""
    world.storage.retains_images, world.storage.moves_images_to_trash = not trash, trash


@fault("volumes-are-no-rbd", "what a pod has mounted for its claim is this, such as tmpfs")
def inject_non_rbd_volumes(world: World, device: str = "tmpfs") -> None:
    """Written and read well, and not on Ceph."""
    world.storage.device = device


@fault("ceph-user-is-admin", "the Secret of the driver has Ceph's administrator")
def inject_ceph_user_is_admin(world: World) -> None:
    """It can do everything in every pool."""
    if secret := world.storage.pending_secrets.get(CSI_SECRET):
        secret["data"]["userID"] = b64encode(b"admin").decode()
