"""Which hosts can be reached, log in, use sudo and keep time: `--ping`."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from rke2_acceptance.asking.clock import CLOCK, measured_skew
from rke2_acceptance.asking.requests import HostCommand, Output, Silence
from rke2_acceptance.reach.ssh.login_noise import NOISY
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from rke2_acceptance.asking.clock import Skew
    from rke2_acceptance.asking.requests import Answer, Request
    from rke2_acceptance.inventory.cluster import Cluster

_SUDO = "sudo -n true"
_MACHINE = "cat /etc/machine-id"
_NAME = "hostname"


class _Asks(Protocol):
    def refresh(self, requests: Sequence[Request]) -> Mapping[Request, Answer]: ...


@dataclass(frozen=True, slots=True)
class Reachability:
    """What one host answered.

    Attributes:
        trouble: what is wrong, one sentence each; empty if nothing is.
        hostname, machine_id: as the host says, None without an answer.
        skew: None without an answer.
    """

    name: str
    address: str
    user: str
    hostname: str | None
    machine_id: str | None
    skew: Skew | None
    trouble: tuple[str, ...]
    noisy: bool = False

    @property
    def ok(self) -> bool:
        """Whether gates can be asked here."""
        return not self.trouble

    @property
    def line(self) -> str:
        """One line for the terminal."""
        who = f"{self.name} ({self.address}, as {self.user})"
        if self.skew is None:
            return f"{who}: {'; '.join(self.trouble)}"
        clock = f"clock {self.skew.ahead:+.2f} s ±{self.skew.within:.2f} s"
        clock += f"; {NOISY}" if self.noisy else ""
        return f"{who}: {'; '.join(self.trouble) or 'reachable, sudo works'}; {clock}"


def ping(cluster: Cluster, asker: _Asks) -> Iterator[Reachability]:
    """Ask the bastion and every node, all at once; answers in inventory order."""
    bastion = cluster.bastion
    hosts = [(bastion.name, bastion.address)]
    hosts += [(node.name, str(node.address)) for node in cluster.nodes]
    limit = cluster.limits.command
    requests = [
        HostCommand(name, command, limit)
        for name, _ in hosts
        for command in (CLOCK, _SUDO, _MACHINE, _NAME)
    ]
    answers = asker.refresh(requests)
    for name, address in hosts:
        mine = [answers[HostCommand(name, command, limit)] for command in (CLOCK, _SUDO)]
        texts = [_word(answers[HostCommand(name, command, limit)]) for command in (_NAME, _MACHINE)]
        skew = measured_skew(mine[0])
        yield Reachability(
            name,
            address,
            bastion.user,
            texts[0],
            texts[1],
            skew,
            tuple(_trouble(mine, texts[0], skew, cluster, name)),
            isinstance(mine[0], Output) and bool(mine[0].login_noise),
        )


def _trouble(
    answers: Sequence[Answer], hostname: str | None, skew: Skew | None, cluster: Cluster, name: str
) -> Iterator[str]:
    clock, sudo = answers
    if isinstance(clock, Silence):
        yield clock.reason
        return
    if skew is None:
        yield f"`{CLOCK}` gave no time"
    elif skew.beyond(cluster.limits.clock_skew):
        yield (
            f"its clock differs by {skew.ahead:+.2f} s from this machine's, more than "
            f"{cluster.limits.clock_skew:g} s: times cannot be compared; check chrony on both"
        )
    if isinstance(sudo, Silence):
        yield sudo.reason
    elif isinstance(sudo, Output) and sudo.rc != 0:
        complaint = printable(sudo.complaint) or f"exit code {sudo.rc}"
        yield f"`{_SUDO}` is refused ({complaint}): {cluster.bastion.user} needs NOPASSWD"
    if hostname is not None and hostname.partition(".")[0] != name:
        yield f"it calls itself {hostname!r}: is the address right?"


def _word(answer: Answer) -> str | None:
    if not isinstance(answer, Output) or answer.rc != 0:
        return None
    return printable(answer.stdout, 80) or None
