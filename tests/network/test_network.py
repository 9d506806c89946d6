"""The test of the pod network, which runs only when selected: `pytest -m network`."""

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.operations.network.verdict import require_working_network

if TYPE_CHECKING:
    from rke2_acceptance.api import Context, Sandbox


@pytest.mark.network
def test_network(check_context: Context, network_sandbox: Sandbox) -> None:
    """Pods reach pods on other nodes, Services and DNS."""
    require_working_network(check_context, network_sandbox)
