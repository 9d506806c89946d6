"""Faults of the way to Ceph, of the storage and its driver, and of Secrets as etcd keeps them."""

from base64 import b64encode
from functools import partial

from rke2_acceptance.lab.faults.registry import FaultError, fault
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.ceph import network as ceph_lan
from rke2_acceptance.lab.subjects.ceph import plan
from rke2_acceptance.lab.subjects.ceph.storage import SECRET
from rke2_acceptance.lab.subjects.switches import one_of, switch

_FORMS = ("aescbc", "empty", "json", "kms", "plaintext", "secretbox")
_lan, _pool = partial(switch, "ceph_lan"), partial(switch, "storage")

_lan("ceph-leg-missing", "the switch is on, but the gateway has no leg towards Ceph", leg=False)
_lan("ceph-leg-unplugged", "the gateway's leg towards Ceph is up and has no link", unplugged=True)
_lan("ceph-no-return-route", "the Ceph side does not know the way back to the nodes", returns=False)
_lan("ceph-packets-filtered", "the gateway's rp_filter drops what the monitors send", filters=True)
_lan("nat-everywhere", "the gateway masquerades on every interface", nat_everywhere=True)
_pool("volumes-not-provisioned", "claims stay Pending: Ceph does not answer", provisions=False)
_pool("volumes-not-mounted", "no node can map an image: Bound is not mountable", mounts=False)
_pool("volumes-forget", "what was written to a volume is lost with the pod", forgets=True)
_pool("images-half-removed", "the removal of a deleted claim's image is cut off", halves=True)
_pool("volume-stays", "the image of a deleted claim goes, its volume stays", stays=True)
_pool("rbd-fails", "rbd cannot reach the Ceph cluster from the host", rbd_fails=True)
_pool("csi-errors", "the driver logs an error of each volume it makes, and goes on", errs=True)
_pool("csi-errors-last", "the driver cannot clean up behind a volume, and gives up", gives_up=True)
_pool("csi-restarts", "the driver restarts when it has removed a volume", restarts=True)
_pool("csi-silent", "the driver's log level is so low that its logs name no volume", silent=True)


@fault("ceph-not-flipped", "the reviewed line does not switch the gateway's Ceph routing on yet")
def ceph_not_flipped(world: World) -> None:
    """Nothing was made either."""
    world.ceph_lan.flipped = world.ceph_lan.leg = False


@fault("ceph-address-claimed", "another machine answers ARP for the gateway's address")
def ceph_address_claimed(world: World, mac: str = "bc:24:11:66:66:66") -> None:
    """It was not free."""
    world.ceph_lan.claimed = mac


@fault("strangers-filtered", "the gateway's reverse-path filter drops somebody else's packets")
def strangers_filtered(world: World, packets: int = 3) -> None:
    """All the time, whoever pings."""
    world.ceph_lan.strangers = packets


@fault("ceph-rule-missing", "the gateway does not accept one direction: `out` or `back`")
def ceph_rule_missing(world: World, way: str = "back") -> None:
    """One of the two rules is not there."""
    if way not in {"out", "back"}:
        raise FaultError(f"`way` is out or back, not `{way}`")
    setattr(world.ceph_lan, f"forward_{way}", False)


@fault("ceph-set-elements", "the gateway's set `ceph_net` contains these networks")
def ceph_set_elements(world: World, networks: list[str]) -> None:
    """The rules stay as they are."""
    world.ceph_lan.elements = [str(each) for each in networks]


@fault("ceph-ports", "the monitors listen on these ports only")
def ceph_ports(world: World, ports: list[str]) -> None:
    """The others refuse."""
    for monitor in world.ceph_lan.monitors:
        world.ceph_lan.monitors[monitor] = {int(port) for port in ports}


@fault("ceph-monitor-silent", "a monitor is switched off: the gateway says that it is not there")
def ceph_monitor_silent(world: World, monitor: str = ceph_lan.MONITOR) -> None:
    """Nobody answers the gateway's ARP."""
    world.ceph_lan.silent.add(monitor)


@fault("tofu-plan-missing", "there is no saved plan on ops01")
def tofu_plan_missing(world: World) -> None:
    """Nobody planned with -out."""
    world.bastion.files.remove(plan.PATH)


@fault("tofu-plan", f"the saved plan is another one: {', '.join(plan.WAYS)}")
def tofu_plan(world: World, how: str) -> None:
    """Planned from other variables, or in other circumstances."""
    one_of("how", how, plan.WAYS)
    world.bastion.files.file(plan.PATH, plan.changed(world, how), 0o600, layout.USER)


@fault("at-rest", f"etcd keeps Secrets as {', '.join(_FORMS)}, whatever the status says")
def at_rest(world: World, form: str, namespace: str = "", name: str = "") -> None:
    """All Secrets, or one: `Enabled` does not mean that old ones were written anew."""
    one_of("form", form, _FORMS)
    if bool(namespace) != bool(name):
        raise FaultError("`namespace` and `name` come together")
    world.storage.raw[namespace, name] = form


@fault("images-stay", "the image of a deleted claim stays in the pool, or in its trash")
def images_stay(world: World, *, trash: bool = False) -> None:
    """A class that retains, or a trash that nobody empties."""
    world.storage.keeps, world.storage.trashes = not trash, trash


@fault("volumes-are-no-rbd", "what a pod has mounted for its claim is this, such as tmpfs")
def no_rbd(world: World, device: str = "tmpfs") -> None:
    """Written and read well, and not on Ceph."""
    world.storage.device = device


@fault("ceph-user-is-admin", "the Secret of the driver has Ceph's administrator")
def user_is_admin(world: World) -> None:
    """It can do everything in every pool."""
    if secret := world.storage.awaited.get(SECRET):
        secret["data"]["userID"] = b64encode(b"admin").decode()
