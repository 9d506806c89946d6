"""H21: the API servers can call the required webhooks, which Ready pods alone do not prove.

The API servers count failed calls, but not when they happened. A webhook with such calls is
therefore contacted through the API server's proxy, to see whether it is unreachable now. If
Rancher or the user's role hides those counters, every required webhook is contacted.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Final
from urllib.parse import quote

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.lists import get_objects
from rke2_acceptance.cluster.queries.kube.services import MutatingWebhooks, ValidatingWebhooks
from rke2_acceptance.cluster.queries.kube.workloads import WORKLOAD_KINDS
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.operations.diagnosis.causes import workload_cause
from rke2_acceptance.operations.health.api_findings import (
    is_target_silent,
    leave_out_if_forbidden,
    leave_out_if_not_forwarded,
)
from rke2_acceptance.operations.health.checks.components import (
    WEBHOOK_CALLS_METRIC,
    WEBHOOK_REJECTIONS_METRIC,
    fetch_endpoint_metrics,
    query_api_server_metrics,
    query_endpoint_metrics,
)
from rke2_acceptance.operations.health.removed_parts import list_open_failures
lazy from rke2_acceptance.cluster.queries.kube.model import Reference
lazy from rke2_acceptance.cluster.queries.kube.services import ServiceReference, Webhook
lazy from rke2_acceptance.operations.health.context import HealthContext

_FAILED_CALL: Final = re.compile(r'failed calling webhook "([^"]+)"')
_NAME_LABEL: Final = re.compile(r'\bname="([^"]+)"')
# A request that the webhook itself denies has the type `no_error`.
_CALL_ERROR_LABEL: Final = 'error_type="calling_webhook_error"'
_COUNTED_IN_OLD_LOGS: Final = "the API servers have counted"
"""Release 0.5 logged no `occurrences`, but only a detail that starts with these words."""
_DIAL_ERROR: Final = re.compile(rb"dial tcp|while dialing|no service port")


def check_calls(
    ctx: HealthContext, webhooks: Sequence[tuple[Reference, Webhook]]
) -> Iterator[Finding]:
    """Yield the webhooks whose calls fail. Each is given with the name of its configuration."""
    lacks_counters = ctx.cluster.is_api_only and _leave_out_if_counters_are_hidden(ctx)
    failed, total = (Counter[str](), Counter[str]()) if lacks_counters else _count_calls(ctx)
    errors = _find_controller_errors(ctx)
    for configuration, webhook in webhooks:
        name = webhook.name
        error = errors.get(name, "")
        if not (failed[name] or error or lacks_counters):
            continue
        service = webhook.client_config.service
        obstacle = _probe(ctx, service) if service else None
        if lacks_counters and obstacle is None and not error:
            _require_no_counted_failure(ctx, configuration)
        none_succeeded = failed[name] >= max(total[name], 1)
        if obstacle is None:
            is_broken = bool(error) or none_succeeded
        else:
            # The proxy does not verify the webhook's certificate.
            is_broken = bool(obstacle) or "x509:" in error
        count = f"the API servers have counted {format_count(failed[name], 'failed call')}"
        diagnose = [f"kubectl get --raw /metrics | grep ^{WEBHOOK_REJECTIONS_METRIC}"]
        if service and obstacle:
            diagnose = [
                f"kubectl get --raw {_format_proxy_path(service)}",
                service.kubectl("describe", "service"),
            ]
        finding = Finding(
            f"webhook {name} cannot be called, so every request that it matches is rejected",
            code="H21.unreachable",
            where=str(configuration),
            details=filter(None, (obstacle or error, count if failed[name] else "")),
            diagnose=diagnose,
            cause=workload_cause(service or configuration),
            occurrences=failed[name],
            subjects=[Subject(Kind.SERVICE, str(service or configuration))],
        )
        if is_broken:
            yield finding
        elif none_succeeded:
            yield finding.copy_with(
                observed=f"no call of webhook {name} has succeeded yet, although its port is open",
                level=Level.WARN,
                urgency=Urgency.AT_RISK,
                subjects=(),
            )


def _require_no_counted_failure(ctx: HealthContext, configuration: Reference) -> None:
    """Raise `InconclusiveError` rather than clear a failure that only a fuller run could see."""
    for failure in list_open_failures(ctx.history):
        is_counted = failure.occurrences > 0 or any(
            detail.startswith(_COUNTED_IN_OLD_LOGS) for detail in failure.details
        )
        if is_counted and failure.where == str(configuration):
            raise InconclusiveError(
                Finding(
                    "a webhook failed in an earlier run, and this user cannot check it again",
                    details=[f"earlier: {failure.headline}"],
                    fix=[
                        Fix("Run the check with --ssh, or as a user who may use `services/proxy`.")
                    ],
                )
            )


def _leave_out_if_counters_are_hidden(ctx: HealthContext) -> bool:
    """Report the failed calls as not checked if `/metrics` is unreadable, and say if it is."""
    result = fetch_endpoint_metrics(ctx)
    portion = "failed webhook calls"
    if leave_out_if_not_forwarded(ctx, result, portion):
        return True
    return leave_out_if_forbidden(ctx, result, portion, "/metrics")


def list_webhook_causes(ctx: HealthContext, error: str) -> list[str]:
    """Return the ids of the findings that would explain an error about a webhook's failed call."""
    if match := _FAILED_CALL.search(error):
        with suppress(InconclusiveError):
            return [
                f"{code} {configuration}"
                for kind in (ValidatingWebhooks, MutatingWebhooks)
                for configuration in get_objects(ctx, kind)
                if any(webhook.name == match[1] for webhook in configuration.webhooks)
                for code in ("H21.no-endpoint", "H21.unreachable")
            ]
    return []


def _count_calls(ctx: HealthContext) -> tuple[Counter[str], Counter[str]]:
    """Return the failed calls and all calls of each webhook since the API servers started.

    H35 reports an API server that does not answer, so this is only inconclusive if none does.
    """
    failed = Counter[str]()
    total = Counter[str]()
    queries = [
        partial(query_api_server_metrics, ctx, node)
        for node in ctx.cluster.api_servers
        if ctx.includes(node.name)
    ]
    if ctx.cluster.is_api_only:
        queries = [partial(query_endpoint_metrics, ctx)]
    errors = []
    for query in queries:
        try:
            series = query().series
        except InconclusiveError as error:
            errors.append(error)
            continue
        for counts, metric, label in (
            (failed, WEBHOOK_REJECTIONS_METRIC, _CALL_ERROR_LABEL),
            (total, WEBHOOK_CALLS_METRIC, ""),
        ):
            for labels, value in series.get(metric, ()):
                if label in labels and (name := _NAME_LABEL.search(labels)):
                    counts[name[1]] += int(value)
    if errors and len(errors) == len(queries):
        raise errors[0]
    return failed, total


def _find_controller_errors(ctx: HealthContext) -> dict[str, str]:
    """Return the error of each webhook that keeps a controller from creating its pods."""
    return {
        match[1]: failure.message[match.start() :]
        for kind in WORKLOAD_KINDS
        for controller in get_objects(ctx, kind)
        if (failure := controller.status.find("ReplicaFailure", "True"))
        if (match := _FAILED_CALL.search(failure.message))
    }


def _probe(ctx: HealthContext, service: ServiceReference) -> str | None:
    """Return why the API server cannot connect, "" if it can, or None if that is not known."""
    request = KubeGet(_format_proxy_path(service), ctx.limits.kubectl)
    result = ctx.client.send([request])[request]
    if is_target_silent(ctx, result):
        return f"the API server gets no answer from port {service.port} of the Service {service}"
    if not isinstance(result, HttpResponse):
        return None
    if result.status >= 500 and _DIAL_ERROR.search(result.body):
        return f"the Service {service} is unreachable: {objects.get_api_error_message(result)}"
    # The API server's own refusals are Status objects. Any other response is the webhook's.
    return None if re.search(rb'"kind":\s*"Status"', result.body) else ""


def _format_proxy_path(service: ServiceReference) -> str:
    """Return the API path that leads to the root of the webhook's server, which admits nothing."""
    namespace = quote(service.namespace, safe="")
    name = quote(service.name, safe="")
    return f"/api/v1/namespaces/{namespace}/services/https:{name}:{service.port}/proxy/"
