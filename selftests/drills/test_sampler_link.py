"""A lost connection to the bastion is not mistaken for an API outage."""

import pytest

from rke2_acceptance.cluster.transport.errors import ResponseTimeoutError
from rke2_acceptance.drills.availability.samples import SampleState, SampleTarget
from selftests.cluster.transport.sockets import Relay
from selftests.drills.conftest import PROHIBITED


def test_a_cut_link_is_blind_and_no_outage(stage):
    relay = stage.site.behind_relay(Relay(stage.site.bastion.port))
    link = stage.link(reconnect_backoff=0.1)
    stepper = stage.stepped(link)
    stepper.step(2)
    relay.target = 1
    relay.cut()
    stepper.step(2)
    measured = stepper.stop()
    assert measured.combined.gaps == ()
    assert measured.longest_blind == measured.total_blind == 0.5
    assert stepper.kinds(SampleTarget.NEW) == ["ok", "ok", "link", "link"]
    assert [record["ok"] for record in stepper.records[-6:]] == [None] * 6


def test_a_link_that_comes_back_is_used_again(stage):
    relay = stage.site.behind_relay(Relay(stage.site.bastion.port))
    link = stage.link(reconnect_backoff=0.01)
    stepper = stage.stepped(link)
    stepper.step(2)
    relay.cut()
    connection = link.get_host("wetopi-ops01").connector.current_connection
    assert connection is not None
    connection.join(10)
    stepper.step(2)
    measured = stepper.stop()
    assert measured.combined.longest_gap == 0
    assert link.connections == 2
    assert stepper.kinds(SampleTarget.CONTROL) == ["ok"] * 4
    assert measured.connections == 2


@pytest.mark.thorough
def test_a_frozen_link_is_blind_and_no_outage(stage):
    relay = stage.site.behind_relay(Relay(stage.site.bastion.port))
    link = stage.link()
    stepper = stage.stepped(link, interval=0.1, limit=1.0)
    stepper.step(2)
    relay.freeze()
    stepper.step(2)
    measured = stepper.stop()
    assert stepper.kinds(SampleTarget.NEW) == ["ok", "ok", "timeout", "timeout"]
    assert measured.combined.gaps == ()
    assert measured.total_blind == pytest.approx(0.2)
    # A short silence must not end the connection on which the drill's undo may be waiting.
    assert link.connections == 1
    relay.thaw()


class _NoControl:
    """A wrapper of the bastion connection whose round trips can be made to fail."""

    def __init__(self, link):
        self.link = link
        self.error = None

    def open_tunnel(self, address, port, timeout):
        return self.link.open_tunnel(address, port, timeout)

    def round_trip(self, timeout):
        if self.error is not None:
            raise self.error
        self.link.round_trip(timeout)


def test_the_control_target_lost_alone_is_blind(stage):
    bastion = _NoControl(stage.link())
    stepper = stage.stepped(bastion)
    stepper.step(2)
    bastion.error = ResponseTimeoutError("no sign of life within 5 s")
    stepper.step(3)
    bastion.error = None
    stepper.step()
    measured = stepper.stop()
    assert measured.new.kinds == {"ok": 6}
    assert measured.combined.gaps == ()
    assert [(run.start, run.end) for run in measured.blind] == [(0.5, 1.25)]
    assert [run.state for run in measured.control.intervals] == [
        SampleState.UP,
        SampleState.BLIND,
        SampleState.UP,
    ]


def test_a_bastion_that_forwards_nothing_is_blind(stage):
    stepper = stage.stepped()
    stepper.step()
    stage.forward(PROHIBITED)
    stepper.step()
    measured = stepper.stop()
    assert stepper.kinds(SampleTarget.NEW) == ["ok", "link"]
    assert measured.combined.gaps == ()
