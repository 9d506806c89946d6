"""The Plans that the lab's operator applies, and the ways in which they and their jobs go wrong."""

from datetime import timedelta

from rke2_acceptance.lab.api.objects import (
    CONTROL_PLANE_ROLE_KEY,
    build_namespace,
    build_object,
    get_object_key,
)
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.components.rolls import upgrade_controller
from rke2_acceptance.lab.components.rolls.registry import step_hook
from rke2_acceptance.lab.faults.registry import fault, require_host
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL
lazy from rke2_acceptance.lab.api.objects import KubeObject
lazy from rke2_acceptance.lab.components.rolls.registry import StepRequest
lazy from rke2_acceptance.lab.model.world import World
lazy from rke2_acceptance.procedures.rolls.state import Roll

NAMESPACE = "system-upgrade"
EARLIER_ROLL = "20260101-0000-000000"
_SERVERS, _AGENTS = "rke2-servers", "rke2-agents"
# The operator edits only these Plans, so that those of a scenario stay as they were written.
_OWN_LABEL = {"app.kubernetes.io/managed-by": "lab"}
_RELEASE_LABEL_PATH = f"spec.nodeSelector.matchLabels.{RELEASE_LABEL}"


@step_hook("watch")
async def apply_plans(world: World, roll: Roll, request: StepRequest) -> None:
    """Point the Plans at the roll, as the manual tells the operator to do after `before`."""
    if roll.target is None:
        return
    if request.authorized and not upgrade_controller.list_rke2_plans(world):
        plans_of_earlier_roll(world)
    for plan in world.objects.select("Plan", labels=_OWN_LABEL):
        plan["spec"]["version"] = world.upgrade_controller.wrong_version or roll.target
        if get_nested_field(plan, _RELEASE_LABEL_PATH):
            plan["spec"]["nodeSelector"]["matchLabels"][RELEASE_LABEL] = roll.id
        world.objects.put(plan)
    upgrade_controller.start(world)


@fault("plans-of-earlier-roll", "correct Plans exist, and still name the previous roll")
def plans_of_earlier_roll(world: World) -> None:
    """Create the Plans of the manual, unless they exist."""
    for name, operator in ((_SERVERS, "Exists"), (_AGENTS, "DoesNotExist")):
        selector = {
            "matchLabels": {RELEASE_LABEL: EARLIER_ROLL},
            "matchExpressions": [{"key": CONTROL_PLANE_ROLE_KEY, "operator": operator}],
        }
        spec = {
            "version": world.layout.rke2_version,
            "concurrency": 1,
            "cordon": True,
            "nodeSelector": selector,
            "tolerations": [{"operator": "Exists"}],
            "serviceAccountName": "system-upgrade",
            "upgrade": {"image": "rancher/rke2-upgrade"},
        }
        _create_plan(world, name, spec, _OWN_LABEL)


@fault("plan-for-os", "a Plan that is not about RKE2 follows a channel on all nodes")
def plan_for_os(world: World) -> None:
    """Create a Plan for the operating system, which no gate may mind."""
    spec = {
        "channel": "https://os.example/latest",
        "concurrency": 2,
        "nodeSelector": {},
        "upgrade": {"image": "ubuntu"},
    }
    _create_plan(world, "os-upgrade", spec, {})


@fault("plan-without-tolerations", "the servers are tainted, and their Plan has no tolerations")
def plan_without_tolerations(world: World) -> None:
    """Remove the tolerations, and taint the servers if they are not."""
    _edit_plan(world, _SERVERS, tolerations=None)
    for node in world.objects.select("Node"):
        if CONTROL_PLANE_ROLE_KEY in node["metadata"]["labels"] and not taints.get_taints(node):
            name = node["metadata"]["name"]
            taints.add_taint(world.objects, name, CONTROL_PLANE_ROLE_KEY, "NoSchedule")


@fault("plan-follows-channel", "the servers' Plan follows the channel `stable`")
def plan_follows_channel(world: World) -> None:
    """Add a channel to the servers' Plan."""
    _edit_plan(world, _SERVERS, channel="https://update.rke2.io/v1-release/channels/stable")


@fault("plan-concurrency", "the servers' Plan upgrades `concurrency` nodes at once")
def plan_concurrency(world: World, concurrency: int = 2) -> None:
    """Change the concurrency of the servers' Plan."""
    _edit_plan(world, _SERVERS, concurrency=concurrency)


@fault("plan-without-selector", "the Plans wait for no label, so they upgrade every node")
def plan_without_selector(world: World) -> None:
    """Make the Plans those of RKE2's manual, where agents wait only for the servers' kubelets."""
    prepare = {"image": "rancher/rke2-upgrade", "args": ["prepare", _SERVERS]}
    _edit_plan(world, _SERVERS, nodeSelector={"matchLabels": None})
    _edit_plan(world, _AGENTS, nodeSelector={"matchLabels": None}, prepare=prepare)


@fault("plan-is-invalid", "the controller rejects the servers' Plan")
def plan_is_invalid(world: World) -> None:
    """Give the Plan two settings for its drain that exclude each other."""
    _edit_plan(world, _SERVERS, drain={"deleteEmptydirData": True, "deleteLocalData": True})


@fault("plan-window-closed", "the window of the servers' Plan opens only in three days")
def plan_window_closed(world: World) -> None:
    """Give the Plan a window on another day of the week."""
    day = f"{world.now() + timedelta(days=3):%A}".lower()
    window = {"days": [day], "startTime": "03:00", "endTime": "04:00", "timeZone": "UTC"}
    _edit_plan(world, _SERVERS, window=window)


@fault("plan-drains", "the Plan of the `servers` or of the `agents` drains each node")
def plan_drains(world: World, role: str = "agents") -> None:
    """Add a drain to one of the Plans."""
    _edit_plan(world, _SERVERS if role == "servers" else _AGENTS, drain={"force": True})


@fault("plan-has-wrong-version", "the operator writes `version` into the Plans, not the target")
def plan_has_wrong_version(world: World, version: str = "v1.37.0+rke2r1") -> None:
    """Make the operator apply another version."""
    world.upgrade_controller.wrong_version = version


@fault("release-label-left", "the node still has the release label of an earlier roll")
def release_label_left(world: World, node: str = "rke-cp02") -> None:
    """Label the node for an earlier roll."""
    _label_node(world, node, {RELEASE_LABEL: EARLIER_ROLL})


@fault("upgrade-job-fails", "the controller's job fails after it has cordoned the node")
def upgrade_job_fails(world: World, node: str = "rke-cp02") -> None:
    """Make the node's job fail before it changes RKE2."""
    world.upgrade_controller.failing_nodes.add(require_host(world, node).name)


@fault("upgrade-job-hangs", "the controller's job hangs until its deadline of `seconds` ends it")
def upgrade_job_hangs(world: World, node: str = "rke-cp02", seconds: int = 5) -> None:
    """Make the node's job hang before it changes RKE2, and shorten the Plans' deadline."""
    world.upgrade_controller.hanging_nodes.add(require_host(world, node).name)
    for name in (_SERVERS, _AGENTS):
        _edit_plan(world, name, jobActiveDeadlineSecs=seconds)


@fault("upgrade-pod-stays-pending", "the pod of the controller's job cannot be scheduled")
def upgrade_pod_stays_pending(world: World, node: str = "rke-cp02") -> None:
    """Take away the label by which the job's pod selects its node."""
    _label_node(world, node, {"kubernetes.io/hostname": "renamed"})


def _label_node(world: World, node: str, labels: dict[str, str]) -> None:
    """Set labels on the Node, unless the bring-up has not created it yet."""
    name = require_host(world, node).name
    if world.objects.peek("Node", "", name) is not None:
        world.objects.merge("Node", "", name, {"metadata": {"labels": labels}})


def _create_plan(world: World, name: str, spec: KubeObject, labels: dict[str, str]) -> None:
    """Create a Plan and its namespace, unless they exist."""
    if world.objects.peek("Namespace", "", NAMESPACE) is None:
        world.objects.put(build_namespace(world.seed, NAMESPACE, world.now()))
    uid = world.seed.derive_uuid("plan", name)
    plan = build_object("Plan", NAMESPACE, name, world.now(), uid, labels=dict(labels))
    if world.objects.peek(*get_object_key(plan)) is None:
        world.objects.put(plan | {"spec": spec})


def _edit_plan(world: World, name: str, **spec: object) -> None:
    """Create the operator's Plans if necessary, and merge the fields into the spec of one."""
    plans_of_earlier_roll(world)
    world.objects.merge("Plan", NAMESPACE, name, {"spec": spec})
