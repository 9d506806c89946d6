"""Samples the API for hours, and keeps nothing but the latest state of each connection."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from rke2_acceptance.cluster.transport import routes
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.drills.availability.sampler import (
    BastionProbe,
    Sampler,
    SamplingSchedule,
    build_probes,
)
from rke2_acceptance.drills.availability.samples import (
    ProbeResult,
    ResultKind,
    SampleState,
    SampleTarget,
)
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient
lazy from rke2_acceptance.drills.availability.sampler import Probe

_REPEAT_SECONDS: Final = 60.0
"""How often an unchanged state is logged again, which bounds what a killed run leaves unknown."""
_SAMPLES_PER_POLL: Final = 5
_STATE_BY_SUCCESS: Final = {True: SampleState.UP, False: SampleState.DOWN, None: SampleState.BLIND}


@dataclass
class _EndpointProbe:
    """Probes the shared endpoint, or without one whichever API server responds."""

    probes: list[Probe]
    control: Probe
    connections: int = 0

    def sample(self, timeout: float) -> ProbeResult:
        """Take one sample. A failure is an outage only if the SSH connection has held."""
        # Without this, a login that ends at the last moment would leave the API no time to respond.
        if lost := self._check_connection(timeout):
            return lost
        logins = self.control.connections
        probes = self.probes
        for probe in probes:
            if (result := probe.sample(timeout)).kind is ResultKind.OK:
                self.probes = [probe, *(other for other in probes if other is not probe)]
                return result
        if lost := self._check_connection(timeout):
            return lost
        # A whole reboot of the bastion can fit into one sample.
        if self.control.connections != logins:
            return ProbeResult(ResultKind.LINK, "the SSH connection was lost during the sample")
        return result

    def _check_connection(self, timeout: float) -> ProbeResult | None:
        """Wait for the SSH connection, and return the sample's result if it does not work."""
        control = self.control.sample(timeout)
        if control.kind is ResultKind.OK:
            return None
        return ProbeResult(ResultKind.LINK, control.detail)

    def close(self) -> None:
        """Close all connections."""
        for probe in self.probes:
            probe.close()


class ContinuousSampler:
    """Logs each change of the API's state, on new and on existing connections.

    A state lasts until the next line for the same target. The state `blind` means not observed.
    """

    def __init__(self, client: RemoteClient, log: Callable[..., object]) -> None:
        self._client, self._log = client, log
        self._sampler: Sampler | None = None
        self._latest: dict[str, dict[str, Any]] = {}

    def start(self) -> None:
        """Start sampling, unless it has started or the API's credential cannot be read yet."""
        if self._sampler is None:
            with suppress(TransportError):
                self._sampler = self._create_sampler()
                self._sampler.start()

    def stop(self) -> None:
        """Stop sampling, and log that nothing is observed from now on."""
        if self._sampler is not None:
            self._sampler.stop()
            now = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
            end = {"t": round(self._sampler.elapsed, 3), "due": now, "how": "stopped", "detail": ""}
            for line in list(self._latest.values()):
                self._write(line | end | {"from": line["to"], "to": SampleState.BLIND.value})
            self._sampler = None

    def _create_sampler(self) -> Sampler:
        """Return a sampler for the cluster's endpoint, or raise `TransportError`."""
        client, limits = self._client, self._client.cluster.limits
        context, control = client.get_api_ssl_context(), BastionProbe(client.bastion)
        by_endpoint = [
            build_probes(
                client.bastion,
                endpoint.host,
                endpoint.port,
                context,
                routes.get_tls_server_name(client.cluster, endpoint.host),
            )
            for endpoint in routes.list_api_endpoints(client.cluster)
        ]
        targets: dict[SampleTarget, Probe] = {SampleTarget.CONTROL: control}
        for target in (SampleTarget.NEW, SampleTarget.REUSED):
            targets[target] = _EndpointProbe([probes[target] for probes in by_endpoint], control)
        interval = max(limits.sampler_interval, limits.roll_poll / _SAMPLES_PER_POLL)
        schedule = SamplingSchedule(interval, limits.sampler_request)
        return Sampler(
            targets, schedule, sink=self._repeat, on_change=self._write, keep_samples=False
        )

    def _write(self, line: dict[str, Any]) -> None:
        """Log the state of one of the API's connections."""
        if line["target"] != SampleTarget.CONTROL:
            self._latest[line["target"]] = line
            self._log(**line)

    def _repeat(self, sample: dict[str, Any]) -> None:
        """Log a target's state again if it has not changed for a while."""
        line = self._latest.get(sample["target"])
        state = _STATE_BY_SUCCESS[sample["ok"]]
        if line and state == line["to"] and sample["t"] >= line["t"] + _REPEAT_SECONDS:
            self._write(line | {"t": sample["t"], "due": sample["at"], "from": line["to"]})
