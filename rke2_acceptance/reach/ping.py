"""Which hosts can be reached, log in, use sudo and keep time: `--ping`."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rke2_acceptance.asking.clock import CLOCK, measured_skew
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.requests import Answer, Asker, HostCommand, Output, Silence
from rke2_acceptance.reach.ssh.channel import NOISY
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster

_ASKED = (CLOCK, "sudo -n true", "hostname")


class Reachability(NamedTuple):
    """Whether gates can be asked on one host, and what the terminal says of it."""

    ok: bool
    line: str


def ping(cluster: Cluster, asker: Asker) -> Iterator[Reachability]:
    """Ask the bastion and every node, all at once; answers in inventory order."""
    bastion, limit = cluster.bastion, cluster.limits.command
    hosts = {bastion.name: bastion.address} | {e.name: str(e.address) for e in cluster.nodes}
    answers = asker.refresh([HostCommand(name, each, limit) for name in hosts for each in _ASKED])
    for name, address in hosts.items():
        clock, sudo, hostname = (answers[HostCommand(name, each, limit)] for each in _ASKED)
        trouble = list(map(Finding, _trouble(cluster, name, clock, sudo, hostname)))
        said = [", ".join(filter(None, (each.seen, each.right))) for each in trouble]
        said = said or ["reachable, sudo works"]
        if skew := measured_skew(clock):
            said.append(f"clock {skew.ahead:+.2f} s ±{skew.within:.2f} s")
        lines = [f"{name} ({address}, as {bastion.user}): {'; '.join(said)}"]
        lines += [f"  seen    {row}" for each in trouble for row in each.rows]
        lines += [f"  look    {step}" for each in trouble for step in each.look.splitlines()]
        if isinstance(clock, Output) and clock.login_noise:
            lines.append(f"  note    {NOISY}")
        yield Reachability(not trouble, "\n".join(lines))


def _trouble(
    cluster: Cluster, name: str, clock: Answer, sudo: Answer, hostname: Answer
) -> Iterator[str]:
    if isinstance(clock, Silence):
        yield clock.reason
        return
    if (skew := measured_skew(clock)) is None:
        yield Finding("it tells no time", look=f"on {name}: {CLOCK}")
    elif skew.beyond(allowed := cluster.limits.clock_skew):
        look = f"here and on {name}: chronyc tracking"
        yield Finding(f"its clock is off by more than {allowed:g} s", look=look)
    if isinstance(sudo, Silence):
        yield sudo.reason
    elif isinstance(sudo, Output) and sudo.rc != 0:
        said, user = printable(sudo.complaint) or f"exit code {sudo.rc}", cluster.bastion.user
        yield Finding("sudo refuses", rows=[said], look=f"give {user} its NOPASSWD rule back")
    own = isinstance(hostname, Output) and hostname.rc == 0 and printable(hostname.stdout, 80)
    if own and own.partition(".")[0] != name:
        yield Finding(f"it calls itself {own!r}", look="check its address in the inventory")
