"""Deleting a Secret whose value was seen in plaintext: once, exactly that one, never again.

A named human has authorized it. Nothing undoes it, so that is said before. What became of it is
asked of the API, not taken from the answer.
"""

from __future__ import annotations

import json
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING

from rke2_acceptance.components.secrets.at_rest import SecretsAtRest, SecretVersion
from rke2_acceptance.drills.context import NO_UNDO, DrillContext
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.milestones import SETTLED
from rke2_acceptance.queries.requests import (
    KUBERNETES,
    HttpResponse,
    KubeChange,
    Result,
    format_kube_request,
)
from rke2_acceptance.queries.results import Unknown, value_or_unknown
from rke2_acceptance.sandbox.manifests import describe_change_failure

if TYPE_CHECKING:
    from rke2_acceptance.components.secrets.cleanup_stop import Credential

_DELETE_STEP = "delete an exposed Secret"
_ACCEPTED_HTTP_STATUSES = frozenset({200, 202})


def delete_exposed_secret(
    context: DrillContext, credential: Credential, version: SecretVersion
) -> str:
    """Delete this Secret in this state; what became of that, in words for the person on call.

    Whatever stands in its way is told, not raised: that the Secret was exposed is what matters.
    """
    secret, limit = credential.secret, context.cluster.limits.kubectl
    path = f"/api/v1/namespaces/{secret.namespace}/secrets/{secret.name}"
    preconditions = {"uid": version.uid, "resourceVersion": version.version}
    options = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": preconditions}
    # An answer may hold the whole Secret, if something keeps it from going.
    request = KubeChange("DELETE", path, limit, json.dumps(options), secret=True)
    log = partial(context.log, host=KUBERNETES)
    about = {
        "command": format_kube_request(request),
        "uid": version.uid,
        "version": version.version,
    }
    try:
        context.lock()
        log(NO_UNDO, state="done", why=credential.no_undo_warning)
        context.require_change_allowed()
    except (DrillRefusedError, InconclusiveError) as reason:
        return credential.format_not_deleted(reason)
    if not log(_DELETE_STEP, state="sending", **about):
        return credential.format_not_deleted("the apply log is broken")
    state, told = _determine_deletion_outcome(
        context, credential, context.client.refresh([request])[request], version.uid
    )
    log(_DELETE_STEP, state=state, why=told, **about)
    if state != "unknown":
        log(SETTLED, state="done")
    return told


def _determine_deletion_outcome(
    context: DrillContext, credential: Credential, result: Result, uid: str
) -> tuple[str, str]:
    """State and words; the Secret is looked at, whatever was answered."""
    by_hand, version = (
        credential.delete_command,
        SecretsAtRest(context.cluster, context.client).version,
    )
    status = result.status if isinstance(result, HttpResponse) else None
    said = (
        f"HTTP {status}" if status in _ACCEPTED_HTTP_STATUSES else describe_change_failure(result)
    )
    there = value_or_unknown(lambda: context.retry_once(lambda: version.refresh(credential.secret)))
    if isinstance(there, Unknown):
        return "unknown", (
            f"its deletion was sent once ({said}), and whether it is gone is not known: "
            f"{there.reason}; look: {by_hand.replace('delete', 'get')}"
        )
    if there is None:
        name = context.authorization.name
        return "done", f"it is deleted, as {name} authorized, and gone (UID {uid})"
    if there.uid != uid:
        return "done", (
            f"it is deleted, and another one was made under its name since (UID {there.uid}): "
            f"find out who made it, and delete that too: {by_hand}"
        )
    if status is None:
        return "unknown", (
            f"its deletion was sent once and not answered ({said}), and it is still there; it "
            f"is not sent again by itself; look in a moment, then {by_hand}"
        )
    if status == HTTPStatus.CONFLICT:
        return "failed", f"it is NOT deleted, somebody changed it in between ({said})"
    kept = "the API accepted, and still has it; see whether a finalizer keeps it"
    return "failed", credential.format_not_deleted(
        kept if status in _ACCEPTED_HTTP_STATUSES else said
    )
