"""The gates that ask whether RKE2 will start again, and whether clients can then use the server."""

from rke2_acceptance.components.nodes.start_rules.settings_on_disk import get_shared_host
from rke2_acceptance.operations.roll_checks import charts, endpoint, target
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.operations.roll_checks.disruption import (
    check_configuration,
    check_ports,
    check_prerequisites,
    check_rejoin,
)
from rke2_acceptance.operations.roll_checks.startup.target_settings import check_target_settings
from rke2_acceptance.operations.roll_checks.waiting import wait_until
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.session.rolls.procedure import before, next_node, node

UPGRADE = [RollKind.UPGRADE]
# A host that is replaced gets new files, which the gates `next.join-*` check.
IN_PLACE = [kind for kind in RollKind if kind is not RollKind.REPLACE]

CONFIGURATION_STOP = "RKE2 runs with older settings, and would not come back with those on disk."
REJOIN_STOP = "The cluster would reject the node at its next start."
NODE_REJOIN_STOP = "The node could not rejoin the cluster at its next start."
PREREQUISITES_STOP = "RKE2 reads these at every start. Put them back before it restarts."
TARGET_STOP = "The new version would be installed, and would then not start."


@before.gate(
    "known-release",
    stop="A new minor version may need steps, or refuse settings, that no gate knows about.",
    kinds=UPGRADE,
    acceptable=True,
)
def test_known_release(roll: RollContext) -> None:
    """The suite knows the target's minor version."""
    roll.require(target.check_release_known)
    roll.facts["observed"] = f"{roll.state.target} was compared with the suite's list of releases."


@before.gate("configuration", stop=CONFIGURATION_STOP, kinds=IN_PLACE, acceptable=True)
def test_configuration(roll: RollContext) -> None:
    """Each node's configuration is valid and fits the cluster."""
    roll.require(check_configuration)
    roll.facts["observed"] = (
        "The configuration files of the nodes have no unaccepted error or conflict with the "
        "cluster."
    )


# In `--accept=before.token=NODE`, the name of the node would be redacted as a secret.
@before.gate("rejoin", stop=REJOIN_STOP, kinds=IN_PLACE, acceptable=True)
def test_token(roll: RollContext) -> None:
    """Each node has the cluster's token and its own node password."""
    roll.require(check_rejoin)
    roll.facts["observed"] = (
        "The join credentials of the nodes have no unaccepted difference from the cluster's."
    )


@before.gate("prerequisites", stop=PREREQUISITES_STOP, kinds=IN_PLACE, acceptable=True)
def test_prerequisites(roll: RollContext) -> None:
    """Each node has everything that RKE2 and its settings require."""
    roll.require(check_prerequisites)
    roll.facts["observed"] = (
        "The files and programs that RKE2 needs on the nodes have no unaccepted problem."
    )


@before.gate("target-settings", stop=TARGET_STOP, kinds=UPGRADE, acceptable=True)
def test_target_settings(roll: RollContext) -> None:
    """The target accepts each node's settings and cgroups."""
    roll.require(check_target_settings, charts.note_retired_ingress)
    roll.facts["observed"] = (
        "The settings and cgroups of the nodes have no unaccepted conflict with "
        f"{roll.state.target}."
    )


@next_node.gate("configuration", stop=CONFIGURATION_STOP, kinds=IN_PLACE, acceptable=True)
def test_configuration_of_node(roll: RollContext) -> None:
    """The node's configuration is valid and fits the cluster."""
    roll.require(check_configuration)
    roll.facts["observed"] = (
        f"The configuration files of {roll.node.name} have no unaccepted error or conflict with "
        "the cluster."
    )


@next_node.gate("rejoin", stop=NODE_REJOIN_STOP, kinds=IN_PLACE, acceptable=True)
def test_token_of_node(roll: RollContext) -> None:
    """The node has the credentials and the ports to rejoin."""
    roll.require(check_rejoin, check_ports)
    roll.facts["observed"] = (
        f"The join credentials of {roll.node.name} have no unaccepted difference from the "
        "cluster's."
    )


@next_node.gate("prerequisites", stop=PREREQUISITES_STOP, kinds=IN_PLACE, acceptable=True)
def test_prerequisites_of_node(roll: RollContext) -> None:
    """The node has everything that RKE2 and its settings require."""
    roll.require(check_prerequisites)
    roll.facts["observed"] = (
        f"The files and programs that RKE2 needs on {roll.node.name} have no unaccepted problem."
    )


@next_node.gate("target-settings", stop=TARGET_STOP, kinds=UPGRADE, acceptable=True)
def test_target_settings_of_node(roll: RollContext) -> None:
    """The target accepts the node's settings and cgroups."""
    roll.require(check_target_settings)
    roll.facts["observed"] = (
        f"The settings and cgroups of {roll.node.name} have no unaccepted conflict with "
        f"{roll.state.target}."
    )


@node.gate(
    "endpoint",
    stop="Clients fail whenever the endpoint leads to this server. Change no other node.",
    applies=lambda server: server.runs_api_server,
    only_if=(
        lambda _, cluster: get_shared_host(cluster) is not None,
        "the servers share no endpoint",
    ),
    depends_on=["node.api"],
    acceptable=True,
)
def test_endpoint(roll: RollContext) -> None:
    """Clients can use the server through the shared endpoint."""
    wait_until(roll, f"clients can use {roll.node.name}", endpoint.check_endpoint)
