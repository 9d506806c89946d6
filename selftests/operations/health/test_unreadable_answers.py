"""No health check passes when the hosts and the API refuse to answer, or answer with garbage."""

import runpy
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.requests import HostCommand, HttpResponse
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.records.applylog.health.history import CheckHistory
from selftests.components.world import AT, ROOT, Reply, build_result, wetopi

CHECKS = {
    mark.args[0]: function
    for function in runpy.run_path(str(ROOT / "tests/health/test_health.py")).values()
    for mark in getattr(function, "pytestmark", ())
    if mark.name == "health_check"
}


class UniformClient(SimpleNamespace):
    """Answers every request with the same `reply`, and every API request with one `status`."""

    __hash__ = object.__hash__

    def send_uncached(self, request):
        if isinstance(request, HostCommand):
            return build_result(request, self.reply)
        return HttpResponse(request, self.status, self.reply.stdout.encode(), AT, 0.1)

    def send(self, requests):
        return {request: self.send_uncached(request) for request in requests}

    refresh = send


@pytest.mark.parametrize("check", CHECKS)
@pytest.mark.parametrize(
    ("reply", "status"),
    [
        pytest.param(Reply(stderr="sudo: a password is required\n", rc=1), 403, id="refused"),
        pytest.param(Reply(""), 200, id="empty"),
        pytest.param(Reply("<html>\n"), 200, id="html"),
        pytest.param(Reply("{}\n"), 200, id="empty-object"),
    ],
)
def test_an_unreadable_response_is_unknown(check, reply, status):
    client = UniformClient(reply=reply, status=status)
    with pytest.raises(InconclusiveError):
        CHECKS[check](HealthContext(wetopi(), client, check, AT, {}, {}, CheckHistory()))
