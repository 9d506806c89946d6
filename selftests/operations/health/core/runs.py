"""Health runs without a cluster: the test supplies the findings and the measurements."""

from contextlib import suppress
from dataclasses import replace
from datetime import timedelta

from rke2_acceptance.cluster.queries.requests import NoResponse
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.records.applylog.record import GateRecord, LineKind
from selftests.components.world import wetopi
from selftests.records.applylog.log_builder import AT, IDENTITY, LogBuilder


class OfflineClient:
    """A client that gets no response to any request."""

    def send(self, requests):
        return {request: NoResponse(request, "offline", AT, 0.0) for request in requests}

    def get_cached(self, _request):
        return None


class Runs:
    """A log to which checks append their rows."""

    def __init__(self, **inventory):
        self.cluster = replace(wetopi(), **inventory)
        self.story = LogBuilder().add(
            LineKind.RUN_START, cluster="lab", mode="lab", operator="test"
        )
        self.log, self.running = self.story.log, []

    def check(self, check, body, *, hours=0.0, identity=IDENTITY):
        """Run `body(ctx)` as that check, so many hours after the start, and return its row."""
        now = AT + timedelta(hours=hours)
        history, drills = self.log.health.get(identity, check), self.log.health.count_drills(check)
        ctx = HealthContext(
            self.cluster, OfflineClient(), check, now, {}, {}, history, drills, self.running
        )
        verdict = Verdict.UNKNOWN
        with suppress(InconclusiveError):
            try:
                ctx.require(body(ctx) or ())
                verdict = Verdict.PASS
            except CheckFailedError:
                verdict = Verdict.FAIL
        record = GateRecord(check, None, verdict, "", now, 0.1, facts=ctx.facts, title="A claim.")
        self.story.add(LineKind.CHECK, identity=identity, **record.to_fields())
        self.log.add_line(self.story.lines[-1])
        return self.log.checks[check]

    def find(self, *findings, **options):
        """Run the check that these findings belong to, and return its row."""
        return self.check(findings[0].check, lambda _: findings, **options)
