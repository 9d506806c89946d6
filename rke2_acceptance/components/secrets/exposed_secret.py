"""Delete a Secret that was stored as plaintext, with an operator's authorization.

The request is sent once and applies only to that version of the Secret. It cannot be undone, so a
warning is logged first. The outcome is confirmed by querying the API, not taken from the response.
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
    """Delete this version of the Secret and return a message that describes the outcome.

    Errors are returned in the message and not raised, so that they cannot hide the exposure itself.
    """
    secret, timeout = credential.secret, context.cluster.limits.kubectl
    path = f"/api/v1/namespaces/{secret.namespace}/secrets/{secret.name}"
    preconditions = {"uid": version.uid, "resourceVersion": version.version}
    options = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": preconditions}
    # The response may contain the whole Secret if a finalizer delays the deletion.
    request = KubeChange("DELETE", path, timeout, json.dumps(options), secret=True)
    log = partial(context.log, host=KUBERNETES)
    log_fields = {
        "command": format_kube_request(request),
        "uid": version.uid,
        "version": version.version,
    }
    try:
        context.lock()
        log(NO_UNDO, state="done", why=credential.no_undo_warning)
        context.require_change_allowed()
    except (DrillRefusedError, InconclusiveError) as error:
        return credential.format_not_deleted(error)
    if not log(_DELETE_STEP, state="sending", **log_fields):
        return credential.format_not_deleted("the apply log cannot be written")
    state, message = _determine_deletion_outcome(
        context, credential, context.client.refresh([request])[request], version.uid
    )
    log(_DELETE_STEP, state=state, why=message, **log_fields)
    if state != "unknown":
        log(SETTLED, state="done")
    return message


def _determine_deletion_outcome(
    context: DrillContext, credential: Credential, result: Result, uid: str
) -> tuple[str, str]:
    """Query the Secret, whatever the response was, and return a log state and a message."""
    delete_command, version = (
        credential.delete_command,
        SecretsAtRest(context.cluster, context.client).version,
    )
    status = result.status if isinstance(result, HttpResponse) else None
    response = (
        f"HTTP {status}" if status in _ACCEPTED_HTTP_STATUSES else describe_change_failure(result)
    )
    current = value_or_unknown(
        lambda: context.retry_once(lambda: version.refresh(credential.secret))
    )
    if isinstance(current, Unknown):
        return "unknown", (
            f"its deletion was sent once ({response}), and whether it is gone is not known: "
            f"{current.reason}; check with {delete_command.replace('delete', 'get')}"
        )
    if current is None:
        name = context.authorization.name
        return "done", f"it is deleted, as {name} authorized, and gone (UID {uid})"
    if current.uid != uid:
        return "done", (
            f"it is deleted, and a new one with its name was created since (UID {current.uid}): "
            f"find out who created it, and delete that too: {delete_command}"
        )
    if status is None:
        return "unknown", (
            f"its deletion was sent once without a response ({response}), and it still exists; it "
            f"is not retried automatically; check again shortly, then {delete_command}"
        )
    if status == HTTPStatus.CONFLICT:
        return "failed", f"it is NOT deleted, it was modified in the meantime ({response})"
    still_exists = "the API accepted the request, but it still exists; check for a finalizer"
    return "failed", credential.format_not_deleted(
        still_exists if status in _ACCEPTED_HTTP_STATUSES else response
    )
