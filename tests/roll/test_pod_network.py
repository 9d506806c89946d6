"""The gates of `before --network`, and the gate that removes the pods of any network test."""

from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.operations.roll_checks.network_pods import clear_test_pods
from rke2_acceptance.operations.roll_checks.waiting import wait_until
from rke2_acceptance.procedures.model.repeatable import Condition
from rke2_acceptance.procedures.rolls.events import RollSetting
from rke2_acceptance.session.rolls.procedure import after, before, next_node, node

TESTS_NETWORK: Condition = (
    lambda roll, _: bool(roll.settings.get(RollSetting.NETWORK)),
    "`before` did not ask for it",
)


@before.gate(
    "network",
    stop="The pod network is broken before any node has changed. Repair it first.",
    only_if=TESTS_NETWORK,
    depends_on=["before.health"],
    acceptable=True,
)
def test_before(roll: RollContext) -> None:
    """Pods reach other nodes, Services and DNS."""
    roll.require_working_network(roll)


@next_node.gate(
    "test-pods",
    stop="A pod without an owner would block the drain. Delete the namespace that is named.",
    depends_on=["next.nodes"],
)
def test_no_test_pods(roll: RollContext) -> None:
    """No pod of a network test is left on this node."""
    wait_until(roll, "the pods of network tests are gone", clear_test_pods)


@node.gate(
    "network",
    stop="The change may have broken the pod network. Change no other node, and repair this one.",
    only_if=TESTS_NETWORK,
    depends_on=["node.schedulable"],
    acceptable=True,
)
def test_node(roll: RollContext) -> None:
    """The node's pods reach other nodes, Services and DNS."""
    roll.require_working_network(roll)


@after.gate(
    "network",
    stop="The pod network is broken. The roll stays open. Repair it, and run `after` again.",
    only_if=TESTS_NETWORK,
    depends_on=["after.nodes"],
    acceptable=True,
)
def test_after(roll: RollContext) -> None:
    """Pods reach other nodes, Services and DNS."""
    roll.require_working_network(roll)
