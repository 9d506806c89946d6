"""Which hosts can be reached, log in, use sudo and keep time: `--ping`."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rke2_acceptance.queries.clock import CLOCK_COMMAND, parse_skew
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.requests import Client, CommandResult, HostCommand, NoResponse, Result
from rke2_acceptance.transport.ssh.channel import LOGIN_NOISE_WARNING
from rke2_acceptance.transport.text import to_printable_line

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster

_PING_COMMANDS = (CLOCK_COMMAND, "sudo -n true", "hostname")


class Reachability(NamedTuple):
    """Whether gates can be asked on one host, and what the terminal says of it."""

    ok: bool
    line: str


def ping_hosts(cluster: Cluster, client: Client) -> Iterator[Reachability]:
    """Ask the bastion and every node, all at once; answers in inventory order."""
    bastion, limit = cluster.bastion, cluster.limits.command
    hosts = {bastion.name: bastion.address} | {e.name: str(e.address) for e in cluster.nodes}
    answers = client.refresh(
        [HostCommand(name, each, limit) for name in hosts for each in _PING_COMMANDS]
    )
    for name, address in hosts.items():
        clock, sudo, hostname = (answers[HostCommand(name, each, limit)] for each in _PING_COMMANDS)
        trouble = list(map(Finding, _check_host(cluster, name, clock, sudo, hostname)))
        said = [", ".join(filter(None, (each.observed, each.expected))) for each in trouble]
        said = said or ["reachable, sudo works"]
        if skew := parse_skew(clock):
            said.append(f"clock {skew.ahead:+.2f} s ±{skew.within:.2f} s")
        lines = [f"{name} ({address}, as {bastion.user}): {'; '.join(said)}"]
        lines += [f"  seen    {row}" for each in trouble for row in each.details]
        lines += [f"  look    {step}" for each in trouble for step in each.hint.splitlines()]
        if isinstance(clock, CommandResult) and clock.login_noise:
            lines.append(f"  note    {LOGIN_NOISE_WARNING}")
        yield Reachability(not trouble, "\n".join(lines))


def _check_host(
    cluster: Cluster, name: str, clock: Result, sudo: Result, hostname: Result
) -> Iterator[str]:
    if isinstance(clock, NoResponse):
        yield clock.reason
        return
    if (skew := parse_skew(clock)) is None:
        yield Finding("it tells no time", hint=f"on {name}: {CLOCK_COMMAND}")
    elif skew.exceeds(allowed := cluster.limits.clock_skew):
        look = f"here and on {name}: chronyc tracking"
        yield Finding(f"its clock is off by more than {allowed:g} s", hint=look)
    if isinstance(sudo, NoResponse):
        yield sudo.reason
    elif isinstance(sudo, CommandResult) and sudo.rc != 0:
        said, user = (
            to_printable_line(sudo.stderr_text) or f"exit code {sudo.rc}",
            cluster.bastion.user,
        )
        yield Finding("sudo refuses", details=[said], hint=f"give {user} its NOPASSWD rule back")
    own = (
        isinstance(hostname, CommandResult)
        and hostname.rc == 0
        and to_printable_line(hostname.stdout, 80)
    )
    if own and own.partition(".")[0] != name:
        yield Finding(f"it calls itself {own!r}", hint="check its address in the inventory")
