"""The gates of `node`: the node really runs what it should, and has recovered.

They follow the order in which RKE2 starts. Each waits for those before it, so that a failure names
the first cause and not its symptoms.
"""

from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.operations.roll_checks import etcd, recovery, versions
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.operations.roll_checks.waiting import wait_until
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.session.rolls.procedure import node

REPAIR = "Change no other node. Wait or repair this one, and then check it again."
# Each kind of roll has its own gates that wait until the node has been changed.
CHANGE_GATES = [
    "node.version",
    "node.restarted",
    "node.rebooted",
    "node.same-cluster",
    "node.replaced",
]


@node.gate(
    "version",
    stop=f"RKE2 itself does not run the target on this node. {REPAIR}",
    kinds=[RollKind.UPGRADE],
)
def test_version(roll: RollContext) -> None:
    """The RKE2 binary and process are the target version."""
    wait_until(roll, f"{roll.node.name} runs {roll.state.target}", versions.check_rke2_version)
    roll.facts["observed"] = (
        f"On {roll.node.name}, both the binary and the process report {roll.state.target}."
    )


@node.gate(
    "etcd",
    stop=f"etcd has not regained this member. {REPAIR}",
    applies=lambda node: node.runs_etcd,
    depends_on=CHANGE_GATES,
)
def test_etcd(roll: RollContext) -> None:
    """The server is a voting etcd member, and etcd has one leader."""
    wait_until(roll, f"{roll.node.name} is an etcd voter", etcd.check_voter)


@node.gate(
    "service",
    stop=f"RKE2 has not finished starting. {REPAIR}",
    depends_on=[*CHANGE_GATES, "node.etcd"],
)
def test_service(roll: RollContext) -> None:
    """RKE2 has finished starting."""
    wait_until(roll, f"RKE2 has started on {roll.node.name}", recovery.check_service)


@node.gate(
    "ready",
    stop=f"The kubelet has not come back. {REPAIR}",
    depends_on=["node.service"],
)
def test_ready(roll: RollContext) -> None:
    """The kubelet has the expected version and is Ready again."""
    wait_until(roll, f"{roll.node.name} is Ready", recovery.check_kubelet)


@node.gate(
    "static-pods",
    stop=f"A static pod is outdated or down, although the node is Ready. {REPAIR}",
    depends_on=["node.ready"],
)
def test_static_pods(roll: RollContext) -> None:
    """Every static pod is up to date and Ready."""
    wait_until(roll, f"the static pods of {roll.node.name} are current", versions.check_static_pods)


@node.gate(
    "api",
    stop=f"This server's API server cannot stand in for the others. {REPAIR}",
    applies=lambda node: node.runs_api_server,
    depends_on=["node.static-pods", "node.encryption-key"],
)
def test_api(roll: RollContext) -> None:
    """The node's API server is up to date and can read Secrets."""
    wait_until(roll, f"the API server of {roll.node.name} works", recovery.check_api_server)
    version = f"reports {roll.state.target}, " if roll.state.target else ""
    roll.facts["observed"] = (
        f"The API server of {roll.node.name} {version}is ready, and can read a Secret."
    )


@node.gate(
    "pods",
    stop=f"Pods on this node may lack their network, storage or logging. {REPAIR}",
    depends_on=["node.static-pods", "node.api"],
    acceptable=True,
)
def test_pods(roll: RollContext) -> None:
    """The node's CNI pod and DaemonSet pods are Ready."""
    description = f"the DaemonSet pods on {roll.node.name} are Ready"
    wait_until(roll, description, recovery.check_daemon_set_pods)


@node.gate(
    "schedulable",
    stop=f"The node accepts no pods, so the next drain would have less room. {REPAIR}",
    depends_on=["node.pods"],
)
def test_schedulable(roll: RollContext) -> None:
    """The node is uncordoned."""
    wait_until(roll, f"{roll.node.name} is uncordoned", recovery.check_uncordoned)


@node.gate("settled", stop=f"The node is not stable. {REPAIR}", last=True)
def test_settled(roll: RollContext) -> None:
    """The node stays healthy for `limits.roll_settle` seconds."""
    recovery.require_settled(roll)
    if registered := roll.query(Nodes).node_object(roll.node):
        roll.saved["version"] = sanitize(registered.kubelet, 60)
    roll.facts["observed"] = (
        f"{roll.node.name} passed every sample for {roll.limits.roll_settle:g} s without a restart."
    )
