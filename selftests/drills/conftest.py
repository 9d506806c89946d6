"""Fixtures for an API behind a bastion, both on loopback, and for samplers that query it."""

import contextlib
from dataclasses import dataclass, field
from itertools import count
from typing import Any

import asyncssh
import pytest

from rke2_acceptance.drills.availability.sampler import Sampler, SamplingSchedule, build_probes
from selftests.cluster.transport.conftest import Site, site, wetopi
from selftests.drills.clock import ALL, PatientClock, Stepped, wait_until
from selftests.drills.readyz import PORT, VIP, Certificates, ReadyzServer

__all__ = ["site", "wetopi"]

REFUSED = asyncssh.ChannelOpenError(asyncssh.OPEN_CONNECT_FAILED, "Connection refused")
PROHIBITED = asyncssh.ChannelOpenError(
    asyncssh.OPEN_ADMINISTRATIVELY_PROHIBITED, "administratively prohibited"
)
NO_ROUTE = asyncssh.ChannelOpenError(asyncssh.OPEN_CONNECT_FAILED, "No route to host")


@dataclass
class Stage:
    """The site, the API behind it, and samplers started on it."""

    site: Site
    api: ReadyzServer
    certificates: Certificates
    steppers: list[Stepped] = field(default_factory=list)
    records: list[dict[str, Any]] = field(default_factory=list)

    def link(self, **limits):
        """Return an established connection to the bastion."""
        link = self.site.link(connect=10, **limits)
        link.round_trip(10)
        return link

    def stepped(self, bastion=None, *, interval=0.25, limit=5.0):
        """Return a manually advanced sampler that queries the API through the bastion."""
        targets = build_probes(bastion or self.link(), VIP, PORT, self.certificates.client)
        stepper = Stepped(targets, SamplingSchedule(interval, limit))
        self.steppers.append(stepper)
        return stepper

    def running(self):
        """Return a sampler that advances by itself."""
        clock = PatientClock()
        started_samples = count(step=len(ALL))

        def pause(stop, seconds):
            # On a busy machine, unfinished samples would pile up and look like an outage.
            expected = next(started_samples)
            wait_until(lambda: stop.is_set() or len(self.records) >= expected)
            clock.pause(stop, seconds)

        return Sampler(
            build_probes(self.link(), VIP, PORT, self.certificates.client),
            # The wait for a baseline takes its limit, in real time, from this timeout.
            SamplingSchedule(0.05, 60.0),
            sink=self.records.append,
            on_change=lambda _change: None,
            clock=clock,
            pause=pause,
        )

    def forward(self, target):
        """Set the port, or the error, that new connections to the VIP reach."""
        self.site.bastion.forwards[(VIP, PORT)] = target

    def down(self, how=REFUSED):
        """Make the VIP unreachable and drop the existing connections."""
        self.forward(how)
        self.api.drop()

    def up(self):
        self.forward(self.api.port)


@pytest.fixture(scope="session")
def certificates(tmp_path_factory):
    return Certificates.issue(tmp_path_factory.mktemp("pki"))


@pytest.fixture
def stage(site, certificates):
    api = ReadyzServer(certificates.server).start()
    stage = Stage(site, api, certificates)
    stage.up()
    yield stage
    api.release()
    for stepper in stage.steppers:
        with contextlib.suppress(Exception):
            stepper.stop()
    api.stop()
