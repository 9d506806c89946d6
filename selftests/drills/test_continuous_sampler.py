"""A failed sample is an outage only if the SSH connection that carried it has held."""

from unittest.mock import Mock

import pytest

from rke2_acceptance.drills.availability.continuous import _EndpointProbe
from rke2_acceptance.drills.availability.sampler import BastionProbe
from rke2_acceptance.drills.availability.samples import ProbeResult, ResultKind


@pytest.mark.parametrize(
    ("connections", "kind"),
    [(["first", "first"], ResultKind.TIMEOUT), (["first", "second"], ResultKind.LINK)],
    ids=["the connection held", "the bastion rebooted"],
)
def test_a_timeout_is_no_outage_if_the_suite_had_to_log_in_again(connections, kind):
    control = BastionProbe(Mock(round_trip=Mock(side_effect=connections)))
    api = Mock(sample=lambda _: ProbeResult(ResultKind.TIMEOUT))
    assert _EndpointProbe([api], control).sample(1.0).kind is kind
