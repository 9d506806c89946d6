"""What asking costs on the wire: one connection, two round trips a command."""

import pytest

from rke2_acceptance.asking.requests import Output
from selftests.reach.conftest import BASTION
from selftests.reach.sockets import Relay

# Long against what both ends need to think, so that what they say in one go arrives in one go.
DELAY = 0.02


@pytest.mark.parametrize("host", [BASTION, "rke-cp01"])
def test_a_command_takes_two_round_trips(site, host):
    relay = site.behind_relay(Relay(site.bastion.port, delay=DELAY))
    asker = site.asker(connect=10, command=10)
    site.ask(asker, "exit 0", host)
    relay.settle()
    before = relay.turns
    assert isinstance(site.ask(asker, "exit 1", host), Output)
    # The last word, the close of the session, is said and not waited for.
    assert relay.turns - before <= 3
