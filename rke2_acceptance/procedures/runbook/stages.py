"""What the operator does during each phase of the runbook, and which gates follow each action."""

from typing import Final

from rke2_acceptance.procedures.model.gate import Step
from rke2_acceptance.procedures.model.rules import Stage
from rke2_acceptance.procedures.runbook.phases import Phase

STAGES: Final[dict[Step, tuple[Stage, ...]]] = {
    Phase.ZERO: (Stage("prepare the checkouts, the join token and a snapshot of each VM"),),
    Phase.B: (Stage("start the first server, with keepalived"),),
    Phase.C: (Stage("join the other servers"),),
    Phase.E: (
        Stage("provision the bastion, and copy a new kubeconfig to it", ("E.0",)),
        Stage("install Cilium with the playbook cilium.yml"),
    ),
    Phase.D: (Stage("join the workers with the playbook rke2-workers.yml"),),
    Phase.F: (
        Stage(
            "merge the gateway's new NIC; from a clean main, save its plan with "
            "`tofu plan -out=FILE`, where FILE is the inventory's `tofu.plan`; do not apply it yet",
            ("F0.plan",),
        ),
        Stage("review the saved plan, apply it, and keep its file", ("F0.apply",)),
        Stage(
            "confirm the gateway's address and the return route with Ceph's owner, and list all "
            "of Ceph's monitors in the inventory's `ceph.monitors`; do not enable routing yet",
            ("F1.a", "F1.b", "F1.nat", "F1.f"),
        ),
        Stage(
            "merge `natgw_ceph_routing_enabled: true` and `natgw_ceph_address`, update your "
            "checkout, and run the playbook bootstrap.yml from it",
            ("F1.c", "F1.d", "F1.e", "F1.gw", "F1.ping", "F1.trace", "F1.3300", "F1.6789"),
            # The address can be probed, and the routes followed, only once the interface is up.
            rechecked_ids=("F1.a", "F1.f"),
        ),
        Stage(
            "get a dedicated Ceph pool and user, merge the driver's clusterID and monitors, and "
            "set `names.rbd_host` if you have a login to Ceph; do not create the Ceph Secret yet",
            ("F2.enc-i",),
        ),
        Stage("create the Ceph Secret; do not install the driver yet", ("F2.pre", "F2.enc-ii")),
        Stage(
            "install the driver with the playbook ceph-csi.yml",
            ("F2.pods", "F2.class", "F2.bound", "F2.b", "F2.c", "F2.d", "F2.e"),
        ),
    ),
    Phase.G: (
        Stage(
            "install Argo CD, but do not create its repository's Secret yet; "
            "if that was done before this log began, adopt phase G instead",
            ("G.1", "G.2", "G.3", "G.10"),
        ),
        Stage(
            "create the repository's Secret, and log in with `argocd` on the bastion",
            ("G.4", "G.5"),
        ),
        Stage("apply the root Application, and wait for its first sync"),
    ),
}
