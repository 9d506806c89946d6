"""Implements `--ping`, which checks SSH login, sudo and the clock on every host."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rke2_acceptance.queries.clock import CLOCK_COMMAND, parse_skew
from rke2_acceptance.queries.findings import Diagnose, Finding, Fix, get_hint_label
from rke2_acceptance.queries.requests import Client, CommandResult, HostCommand, NoResponse, Result
from rke2_acceptance.transport.ssh.channel import LOGIN_NOISE_WARNING
from rke2_acceptance.transport.text import to_printable_line

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster

_PING_COMMANDS = (CLOCK_COMMAND, "sudo -n true", "hostname")


class Reachability(NamedTuple):
    """Whether gates can run on one host, and the text that the console shows for it."""

    ok: bool
    line: str


def ping_hosts(cluster: Cluster, client: Client) -> Iterator[Reachability]:
    """Check the bastion and all nodes in parallel, and yield the results in inventory order."""
    bastion, timeout = cluster.bastion, cluster.limits.command
    hosts = {bastion.name: bastion.address} | {
        node.name: str(node.address) for node in cluster.nodes
    }
    results = client.refresh(
        [HostCommand(name, command, timeout) for name in hosts for command in _PING_COMMANDS]
    )
    for name, address in hosts.items():
        clock, sudo, hostname = (
            results[HostCommand(name, command, timeout)] for command in _PING_COMMANDS
        )
        findings = list(map(Finding, _check_host(cluster, name, clock, sudo, hostname)))
        summary = [
            ", ".join(filter(None, (finding.observed, finding.expected))) for finding in findings
        ]
        summary = summary or ["reachable, sudo works"]
        if skew := parse_skew(clock):
            summary.append(f"clock {skew.ahead:+.2f} s ±{skew.within:.2f} s")
        lines = [f"{name} ({address}, as {bastion.user}): {'; '.join(summary)}"]
        lines += [f"  observed  {detail}" for finding in findings for detail in finding.details]
        lines += [
            f"  {get_hint_label(finding.hint):<8}  {step}"
            for finding in findings
            for step in finding.hint.splitlines()
        ]
        if isinstance(clock, CommandResult) and clock.login_noise:
            lines.append(f"  warning   {LOGIN_NOISE_WARNING}")
        yield Reachability(not findings, "\n".join(lines))


def _check_host(
    cluster: Cluster, name: str, clock: Result, sudo: Result, hostname: Result
) -> Iterator[str]:
    """Yield a finding for each problem with the host's login, clock, sudo or hostname."""
    if isinstance(clock, NoResponse):
        yield clock.reason
        return
    if (skew := parse_skew(clock)) is None:
        yield Finding("its clock cannot be read", hint=Diagnose(f"on {name}: {CLOCK_COMMAND}"))
    elif skew.exceeds(allowed := cluster.limits.clock_skew):
        hint: str = Diagnose(f"here and on {name}: chronyc tracking")
        yield Finding(f"its clock is off by more than {allowed:g} s", hint=hint)
    if isinstance(sudo, NoResponse):
        yield sudo.reason
    elif isinstance(sudo, CommandResult) and sudo.rc != 0:
        reason = to_printable_line(sudo.stderr_text) or f"exit code {sudo.rc}"
        hint = Fix(f"restore the NOPASSWD rule for {cluster.bastion.user}")
        yield Finding("sudo failed", details=[reason], hint=hint)
    reported_name = (
        isinstance(hostname, CommandResult)
        and hostname.rc == 0
        and to_printable_line(hostname.stdout, 80)
    )
    if reported_name and reported_name.partition(".")[0] != name:
        yield Finding(
            f"its hostname is {reported_name!r}",
            hint=Diagnose("check its address in the inventory"),
        )
