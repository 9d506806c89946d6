"""What may lag is looked at again within the runbook's limit, and then said in its own words."""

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
    """How long something may lag.

    Attributes:
        name: the gates of a phase that wait for the same lag share its time: three workers that
            never join cost one limit, not three.
        within: seconds, from the first look of the first of them.
        every: seconds between two looks.
        stable_for: seconds that each gate may go on afterwards for what is only `ProvisionalFinding` by then.
    """

    name: str
    within: float
    every: float
    stable_for: float = 0.0


def cilium_start_policy(limits: Limits) -> WaitPolicy:
    """Cilium's agents start, and try each other (`cilium status --wait` waits for as long)."""
    return WaitPolicy("starting", limits.cilium_status, limits.nodes_ready_poll)


def csi_start_policy(limits: Limits) -> WaitPolicy:
    """The CSI driver's pods start; each is given as long as a pod with a volume."""
    return WaitPolicy("csi", limits.pod_ready, limits.trial_poll)


def node_join_policy(limits: Limits) -> WaitPolicy:
    """A worker registers (runbook D, 60 tries 10 s apart)."""
    return WaitPolicy("joining", limits.worker_registered, limits.worker_registered_poll)


def node_ready_policy(limits: Limits) -> WaitPolicy:
    """A node becomes Ready (runbook D2, 60 tries 10 s apart), and then stays so."""
    return WaitPolicy("readiness", limits.nodes_ready, limits.nodes_ready_poll, limits.ready_holds)


def after_restart_policy(limits: Limits) -> WaitPolicy:
    """What a restart disturbs is as it was (runbook W-2, after about 5 min)."""
    return WaitPolicy("settling", limits.reboot_residue, limits.nodes_ready_poll)


def check_eventually(
    check: Callable[[], Findings], wait: Wait, policy: WaitPolicy, description: str
) -> Findings:
    """The findings of the last look: none as soon as a look finds nothing against the claim.

    Neither a `PermanentFinding` finding nor what could not be asked at the first look is waited for.

    Args:
        check: asks anew each time but the first.
        wait: tells the terminal what is waited for.
        policy: how long.
        description: the claim, for the terminal.

    Raises:
        InconclusiveError: the first look, or the last one, could not decide.
    """
    found: Findings = ()
    unknown: InconclusiveError | None = None
    looks, states = 0, set[Findings]()

    def again() -> Findings:
        nonlocal found, unknown, looks
        looks, unknown = looks + 1, None
        try:
            states.add(found := check())
        except InconclusiveError as undecided:
            found, unknown = (), undecided
            states.add(found)
            if looks > 1:
                raise
        return found

    def over(seen: Findings) -> bool:
        return not seen or any(isinstance(each, PermanentFinding) for each in seen)

    def waited(within: float, shared: str) -> bool:
        """Whether it was over in time; the findings say it better than the wait would."""
        try:
            wait(
                again,
                over,
                within=within,
                every=policy.every,
                description=description,
                shared=shared,
            )
        except AssertionError:
            return False
        except InconclusiveError:
            if unknown is None:
                raise
            raise InconclusiveError(
                format_findings(
                    [str(unknown)], since=format_attempts(policy.within, looks, changed=True)
                )
            ) from None
        return True

    in_time = waited(policy.within, policy.name)
    if not in_time and looks == 1:
        # Others have used the limit up, and meanwhile what the batch knows has become old.
        in_time = waited(0.0, "")
    if (
        not in_time
        and policy.stable_for
        and all(isinstance(each, ProvisionalFinding) for each in found)
    ):
        in_time = waited(policy.stable_for + policy.every, "")
    if unknown is not None:
        raise unknown
    if in_time:
        return found
    return (
        *found,
        format_findings((), since=format_attempts(policy.within, looks, changed=len(states) > 1)),
    )


def check_consistently(
    check: Callable[[], Findings], wait: Wait, policy: WaitPolicy, description: str
) -> Findings:
    """Watch what held at one look; the findings of the first look at which it does not.

    Raises:
        InconclusiveError: the last look could not decide.
    """
    try:
        found = wait(
            check,
            bool,
            within=policy.within,
            every=policy.every,
            description=description,
            shared=policy.name,
        )
    except CheckFailedError:
        return ()
    return tuple(format_findings([each], "it does not stay so") for each in found)
