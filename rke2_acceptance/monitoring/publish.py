"""Sends the result of a health run to the webhook and to the metrics file."""

from dataclasses import dataclass, field
from pathlib import Path

from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.monitoring import state, webhook
from rke2_acceptance.monitoring.result import Result


@dataclass
class Publisher:
    """The destinations of a run's result. Their failures never change a verdict.

    Attributes:
        inventory: Identifies the cluster's state if the inventory cannot be loaded.
        webhook_problem: Why a webhook that is configured cannot be used.
    """

    reports: Path
    inventory: str
    metrics_file: Path | None = None
    webhook_url: str = field(default="", repr=False)
    webhook_problem: str = ""

    def use_webhook(self, file: str | None) -> None:
        """Read the webhook's URL from the file, or from the environment if there is no file."""
        try:
            self.webhook_url = webhook.read_webhook_url(file)
        except webhook.WebhookError as error:
            self.webhook_problem = str(error)

    def publish(self, result: Result) -> list[str]:
        """Notify the webhook and write the metrics. Return a message for each failure."""
        if not (self.metrics_file or self.webhook_url or self.webhook_problem):
            return []
        current = state.load_state(self.reports, result.cluster, self.inventory)
        current.open = state.update_findings(current.open, result)
        problems, failure = [], self.webhook_problem
        try:
            if self.webhook_url:
                webhook.notify_changes(self.webhook_url, result, current)
        except webhook.WebhookError as error:
            failure = str(error)
        if failure:
            problems.append(f"the webhook was not notified: {failure}; the next run tries again")
        try:
            state.save_state(self.reports, current)
        except (OSError, LedgerError) as error:
            reason = getattr(error, "strerror", None) or error
            problems.append(f"the state was not saved, so notifications may repeat: {reason}")
        if self.metrics_file:
            from rke2_acceptance.monitoring.metrics import write_metrics  # noqa: PLC0415

            try:
                write_metrics(self.metrics_file, result, current, webhook_failed=bool(failure))
            except OSError as error:
                problems.append(f"{self.metrics_file} cannot be written: {error.strerror}")
        return list(map(redact, problems))
