"""Phase G, Argo CD."""

from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.procedures.model.gate import Gate
from rke2_acceptance.procedures.runbook.phases import Phase
from rke2_acceptance.procedures.runbook.tables import deviations, symptoms

_SECTION = "Phase G, Argo CD"
_PORT_FORWARD_DEVIATION = (
    "the query uses argocd's built-in port-forward instead of one that the operator keeps open; "
    "its arguments contain no credential"
)

GATES: tuple[Gate, ...] = (
    Gate(
        id="G.1",
        phase=Phase.G,
        section=f"{_SECTION}, steps 7-12",
        stop="pods not all Running: `kubectl -n argocd describe pod …`; re-apply the pinned "
        "manifest in its split form only",
        reads="from the Kubernetes API: the pods in Argo CD's namespace",
        deviation=(
            "the runbook's list omits notifications-controller, although its evidence (7/7) "
            "counts it, so six Deployments and the controller's StatefulSet are checked by name"
        ),
        extra_demands=deviations.NO_RECENT_CRASH,
        acceptable=True,
        keeps_history=False,
        symptom_of=symptoms.READINESS,
    ),
    Gate(
        id="G.2",
        phase=Phase.G,
        section=f"{_SECTION}, steps 7-12",
        stop="expect v3.4.8 of client and server; install the pinned one, upgrade nothing here",
        queries=("argocd_cli.version",),
        deviation=(
            "the tools append build metadata to the version, so only the part before the `+` is "
            f"compared; {_PORT_FORWARD_DEVIATION}"
        ),
        acceptable=True,
        keeps_history=False,
    ),
    Gate(
        id="G.3",
        phase=Phase.G,
        section=f"{_SECTION}, encryption gate, step 1; 0. Preconditions, item 8, check (i)",
        stop="check (i) fails: STOP before any credential material enters the cluster",
        queries=("encryption.cluster_status",),
        attestable=True,
        deviation=(
            "stage `reencrypt_finished` is accepted like `start`, because it remains after a "
            "completed rotation; the hash annotations are also counted"
        ),
        extra_demands=deviations.HASH_ANNOTATIONS,
        partly_attested=True,
        precedes_change=True,
    ),
    Gate(
        id="G.4",
        phase=Phase.G,
        section=f"{_SECTION}, encryption gate, step 3; 0. Preconditions, item 8, check (ii)",
        stop="plaintext: CLEANUP STOP: delete the Secret, unset ARGOCD_REPO_TOKEN, revoke the "
        "token on GitHub; make no new one until the fault is found, fixed and measured again",
        has_cleanup_stop=True,
        deviation=(
            "only the length and the first bytes of the value in etcd leave the server; "
            "server-client.crt is used, because the etcd container has neither client.crt nor "
            "`env`; the Secret with the initial admin password is also checked while it exists; "
            "after a CLEANUP STOP, you can attest that you revoked the token, but never that the "
            "Secret is encrypted"
        ),
        extra_demands=(
            "The initial admin password must be encrypted too, because it gives access to the "
            "cluster."
        ),
        keeps_history=False,
    ),
    Gate(
        id="G.5",
        phase=Phase.G,
        section=f"{_SECTION}, repository credential, step 17",
        stop="argocd repo list not Successful: do not proceed to the root Application",
        deviation=(
            "`repo list` has no CONNECTION STATUS column and caches its result for an hour, so "
            f"it is run with JSON output and --refresh hard; {_PORT_FORWARD_DEVIATION}"
        ),
        extra_demands=(
            "The connection must have just been tested, because a cached result can hide an "
            "expired token; the root Application's project must be allowed to use the repository,"
            " and no repository's URL may expose a credential."
        ),
        acceptable=True,
        keeps_history=False,
        symptom_of=(Cause.GATEWAY_DOWN,),
    ),
    Gate(
        id="G.6",
        phase=Phase.G,
        section=f"{_SECTION}, first app sync, steps 18-19",
        stop="root app not Synced+Healthy after `argocd app wait`: look at its conditions",
        queries=("argocd.application",),
        extra_demands=(
            "The status must be recent and describe the current source, and the Application must "
            "have no error or pending deletion, because it can stay Synced and Healthy despite "
            "these. No child Application in this cluster may stay Degraded or have an error, "
            "because the root does not show that."
        ),
        acceptable=True,
        keeps_history=False,
    ),
    Gate(
        id="G.7",
        phase=Phase.G,
        section=f"{_SECTION}, first app sync, steps 18-19",
        stop="the sync did not succeed: read its message, correct Git, never the cluster",
        queries=("argocd.application",),
        extra_demands=(
            "The last sync of the current commit must not have failed, because Argo CD then stops "
            "healing drift."
        ),
        acceptable=True,
        keeps_history=False,
        symptom_of=("G.6",),
    ),
    Gate(
        id="G.8",
        phase=Phase.G,
        section=f"{_SECTION}, first app sync, steps 18-19",
        stop="no namespace: the sync did not run with CreateNamespace=true",
        reads="from the Kubernetes API: the namespace that the sync creates",
        acceptable=True,
        keeps_history=False,
        symptom_of=("G.6", "G.7"),
    ),
    Gate(
        id="G.9",
        phase=Phase.G,
        section=f"{_SECTION}, drift check",
        stop="drift is not seen or not healed: Git is not the desired state; correct it by a Git "
        "revert",
        drill=True,
        impact="refreshes an Application, which deploys any new commit, and edits its ConfigMap",
        needs_authorization=True,
        deferrable=True,
        deviation=(
            "the runbook watches the root Application, whose selfHeal setting G.6 only reads; the "
            "gate watches the Application of the ConfigMap drift-check instead, because any heal "
            "can be a full sync; Argo CD writes no history entry when it heals only some objects, "
            "so the gate looks for a newer automated sync of that ConfigMap"
        ),
        extra_demands=(
            "A self-healing Application must manage the ConfigMap drift-check and nothing else, "
            "because a full sync writes even objects that are Synced, and a reloader reacts to the "
            "edit of a workload's ConfigMap. The heal must run no hook, and must not prune, "
            "replace or create another object."
        ),
        acceptable=True,
        keeps_history=False,
    ),
    Gate(
        id="G.10",
        phase=Phase.G,
        section=f"{_SECTION}, install, steps 1-6",
        stop="another manifest than the reviewed one: apply nothing from this checkout",
        queries=("argocd_manifest.pinned", "checkouts.bastion_checkout"),
        deviation=(
            "the runbook's awk rule is applied to the manifest's marker lines, so that no file "
            "is written to /tmp"
        ),
        acceptable=True,
        precedes_change=True,
        keeps_history=False,
    ),
)
