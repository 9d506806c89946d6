"""Tells the `host` and `kube` fixtures, which last for the session, which gate is using them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.transport.gate_reader import GateReader

if TYPE_CHECKING:
    from rke2_acceptance.session.run import Run


def get_gate_reader(run: Run) -> GateReader | None:
    """Return the reader of the running test, or None unless it is a gate that declares `reads`."""
    attempt = run.current
    if attempt is None or not attempt.gate.reads:
        return None
    if attempt.reader is None:
        attempt.reader = GateReader(run.client)
    return attempt.reader
