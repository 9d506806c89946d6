"""Retrying of checks whose conditions take time to settle, within the runbook's timeouts."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.queries.findings import (
    Findings,
    PermanentFinding,
    ProvisionalFinding,
    format_findings,
)
from rke2_acceptance.queries.polling import format_attempts

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.inventory.limits import Limits
    from rke2_acceptance.queries.findings import Wait


@dataclass(frozen=True, slots=True)
class WaitPolicy:
    """How long and how often a check is retried.

    Attributes:
        name: The name under which the gates of a phase share the timeout. For example, three
            workers that never join cost one timeout instead of three.
        within: The timeout in seconds, counted from the first attempt of the first such gate.
        every: The pause between attempts in seconds.
        stable_for: The extra seconds that each gate may wait after the timeout if only provisional
            findings (`ProvisionalFinding`) remain.
    """

    name: str
    within: float
    every: float
    stable_for: float = 0.0


def cilium_start_policy(limits: Limits) -> WaitPolicy:
    """Return the policy for waiting until the Cilium agents have started and probed each other.

    `cilium status --wait` uses the same timeout.
    """
    return WaitPolicy("starting", limits.cilium_status, limits.nodes_ready_poll)


def csi_start_policy(limits: Limits) -> WaitPolicy:
    """Return the policy for waiting for the CSI pods, with the timeout of a pod with a volume."""
    return WaitPolicy("csi", limits.pod_ready, limits.trial_poll)


def node_join_policy(limits: Limits) -> WaitPolicy:
    """Return the policy for waiting until a worker registers (runbook D, 60 tries 10 s apart)."""
    return WaitPolicy("joining", limits.worker_registered, limits.worker_registered_poll)


def node_ready_policy(limits: Limits) -> WaitPolicy:
    """Return the policy for waiting until a node is Ready and stays Ready.

    Runbook D2 specifies 60 tries 10 s apart.
    """
    return WaitPolicy("readiness", limits.nodes_ready, limits.nodes_ready_poll, limits.ready_holds)


def after_restart_policy(limits: Limits) -> WaitPolicy:
    """Return the policy for waiting for recovery after a restart (runbook W-2, about 5 min)."""
    return WaitPolicy("settling", limits.reboot_residue, limits.nodes_ready_poll)


def check_eventually(
    check: Callable[[], Findings], wait: Wait, policy: WaitPolicy, description: str
) -> Findings:
    """Retry a check until it passes or times out, and return the last attempt's findings.

    The check is not retried if it returns a `PermanentFinding` or if its first attempt is
    inconclusive.

    Args:
        check: Returns the current findings. It must bypass the cache after its first call.
        wait: Polls and shows progress on the terminal.
        policy: The timeout and the polling interval.
        description: The awaited condition, for the terminal.

    Raises:
        InconclusiveError: The first or the last attempt was inconclusive.
    """
    findings: Findings = ()
    last_error: InconclusiveError | None = None
    attempts, states = 0, set[Findings]()

    def attempt() -> Findings:
        nonlocal findings, last_error, attempts
        attempts, last_error = attempts + 1, None
        try:
            states.add(findings := check())
        except InconclusiveError as error:
            findings, last_error = (), error
            states.add(findings)
            if attempts > 1:
                raise
        return findings

    def is_settled(latest: Findings) -> bool:
        return not latest or any(isinstance(finding, PermanentFinding) for finding in latest)

    def poll(within: float, shared: str) -> bool:
        """Poll, and return whether the check settled before the timeout."""
        try:
            wait(
                attempt,
                is_settled,
                within=within,
                every=policy.every,
                description=description,
                shared=shared,
            )
        except AssertionError:
            # The findings describe the failure better than the timeout error does.
            return False
        except InconclusiveError:
            if last_error is None:
                raise
            raise InconclusiveError(
                format_findings(
                    [str(last_error)], since=format_attempts(policy.within, attempts, changed=True)
                )
            ) from None
        return True

    in_time = poll(policy.within, policy.name)
    if not in_time and attempts == 1:
        # Other gates used up the shared timeout, so the cached results are stale. Try once more.
        in_time = poll(0.0, "")
    if (
        not in_time
        and policy.stable_for
        and all(isinstance(finding, ProvisionalFinding) for finding in findings)
    ):
        in_time = poll(policy.stable_for + policy.every, "")
    if last_error is not None:
        raise last_error
    if in_time:
        return findings
    return (
        *findings,
        format_findings(
            (), since=format_attempts(policy.within, attempts, changed=len(states) > 1)
        ),
    )


def check_consistently(
    check: Callable[[], Findings], wait: Wait, policy: WaitPolicy, description: str
) -> Findings:
    """Repeat a passing check until the timeout, and return the findings of its first failure.

    Args:
        check: Returns the current findings.
        wait: Polls and shows progress on the terminal.
        policy: How long and how often to repeat the check.
        description: The condition that must last, for the terminal.

    Raises:
        InconclusiveError: The last attempt was inconclusive.
    """
    try:
        findings = wait(
            check,
            bool,
            within=policy.within,
            every=policy.every,
            description=description,
            shared=policy.name,
        )
    except CheckFailedError:
        return ()
    return tuple(format_findings([finding], "the state did not last") for finding in findings)
