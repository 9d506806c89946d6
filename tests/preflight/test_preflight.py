"""The check of machines before their first start. It runs only with `pytest -m preflight`."""

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.operations.preflight.check import require_ready_to_start

if TYPE_CHECKING:
    from rke2_acceptance.api import Context
    from rke2_acceptance.operations.preflight.machines import PreflightRequest


@pytest.mark.preflight
def test_preflight(check_context: Context, preflight_request: PreflightRequest) -> None:
    """RKE2 can start on the hosts, and they can join and reach each other."""
    require_ready_to_start(check_context, preflight_request)
