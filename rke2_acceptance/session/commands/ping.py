"""`--ping`, which checks SSH login, sudo and the clock on every host. It writes no log."""

from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

lazy import pytest

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, Hint, get_hint_label
from rke2_acceptance.cluster.queries.host.clocks import CLOCK_COMMAND, parse_skew
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, NoResponse, Result
from rke2_acceptance.cluster.queries.results import build_sudo_password_hint
from rke2_acceptance.cluster.transport.errors import TransportError, to_printable_line
from rke2_acceptance.cluster.transport.ssh.channel import LOGIN_NOISE_WARNING
from rke2_acceptance.drills.notes import LabeledNote
from rke2_acceptance.operations.requirements import Requirements
from rke2_acceptance.session.output.live import LiveLine
from rke2_acceptance.session.output.sanitize import sanitize_output
from rke2_acceptance.session.shared_client import get_shared_client
from rke2_acceptance.session.state import CLUSTER
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient

_PING_COMMANDS = (CLOCK_COMMAND, "sudo -n true", "hostname")


class Reachability(NamedTuple):
    """Whether gates can run on one host, and the text that the console shows for it."""

    ok: bool
    line: str


def ping_hosts(cluster: Cluster, client: RemoteClient) -> Iterator[Reachability]:
    """Check the bastion and all nodes in parallel, and yield the results in inventory order."""
    timeout = cluster.limits.command
    hosts = [host for host in (cluster.bastion, *cluster.nodes) if host]
    results = client.refresh(
        [HostCommand(host.name, command, timeout) for host in hosts for command in _PING_COMMANDS]
    )
    for host in hosts:
        name, login, user = host.name, str(host.address), ""
        with suppress(TransportError):
            peer = client.bastion.get_peer(name)
            login, user = f"{peer.address}, as {peer.user}", peer.user
        clock, sudo, hostname = (
            results[HostCommand(name, command, timeout)] for command in _PING_COMMANDS
        )
        # Only the runbook runs privileged commands on a bastion.
        needs_root = host is not cluster.bastion or cluster.has(Part.RUNBOOK_SITE)
        uses_sudo = needs_root and host.login.sudo
        findings = list(
            map(Finding, _check_host(cluster, name, user, clock, sudo if uses_sudo else None))
        )
        if needs_root and not uses_sudo and user not in {"", "root"}:
            hint = Fix(f"log in to {name} as root, or remove `sudo: false` from the inventory")
            findings.append(Finding(f"{user} is not root, and sudo is not used", hint=hint))
        # Only the runbook requires it: RKE2's `node-name` can give a node any other name.
        renamed = list(_check_hostname(name, hostname)) if needs_root else []
        if cluster.has(Part.RUNBOOK_SITE):
            findings, renamed = findings + renamed, []
        summary = [
            ", ".join(filter(None, (finding.observed, finding.expected))) for finding in findings
        ]
        summary = summary or ["reachable, sudo works" if uses_sudo else "reachable"]
        if skew := parse_skew(clock):
            summary.append(f"clock {skew.ahead:+.2f} s ±{skew.within:.2f} s")
        lines = [f"{name} ({login}): {'; '.join(summary)}"]
        lines += [f"  observed  {detail}" for finding in findings for detail in finding.details]
        lines += [
            f"  {get_hint_label(finding.hint):<8}  {step}"
            for finding in findings
            for step in finding.hint.splitlines()
        ]
        lines += [f"  warning   {finding.observed}" for finding in renamed]
        if isinstance(clock, CommandResult) and clock.login_noise:
            lines.append(f"  warning   {LOGIN_NOISE_WARNING}")
        yield Reachability(not findings, "\n".join(lines))


def _check_host(
    cluster: Cluster, name: str, user: str, clock: Result, sudo: Result | None
) -> Iterator[str]:
    """Yield a finding for each problem with the host's login, clock or sudo."""
    if isinstance(clock, NoResponse):
        yield clock.reason
        return
    if (skew := parse_skew(clock)) is None:
        yield Finding("its clock cannot be read", hint=Diagnose(f"on {name}: {CLOCK_COMMAND}"))
    elif skew.exceeds(allowed := cluster.limits.clock_skew):
        hint: Hint = Diagnose(f"here and on {name}: timedatectl")
        yield Finding(f"its clock is off by more than {allowed:g} s", hint=hint)
    if isinstance(sudo, NoResponse):
        yield sudo.reason
    elif isinstance(sudo, CommandResult) and sudo.rc != 0:
        reason = to_printable_line(sudo.stderr_text) or f"exit code {sudo.rc}"
        hint = build_sudo_password_hint(user)
        yield Finding("sudo failed", details=[reason], hint=hint)


def _check_hostname(name: str, hostname: Result) -> Iterator[Finding]:
    """Yield a finding if the host calls itself by another name, ignoring the domain."""
    reported_name = (
        isinstance(hostname, CommandResult)
        and hostname.rc == 0
        and to_printable_line(hostname.stdout, 80)
    )
    if reported_name and reported_name.lower().partition(".")[0] != name.lower().partition(".")[0]:
        yield Finding(
            f"its hostname is {reported_name!r}",
            hint=Diagnose("check its address in the inventory"),
        )


def run_ping_command(config: pytest.Config) -> bool:
    """Print a line for each host, and return whether all of them were reachable."""
    reporter = config.pluginmanager.getplugin("terminalreporter")
    cluster, live, reached = config.stash[CLUSTER], LiveLine(), True
    client = get_shared_client(config, live)
    try:
        for host in ping_hosts(cluster, client):
            live.clear()
            reached &= host.ok
            reporter.write_line(sanitize_output(host.line), green=host.ok, red=not host.ok)
        for note in Requirements(cluster, client).warnings.refresh() if reached else ():
            line = f"warning: {note}"
            if isinstance(note, LabeledNote):
                line = f"  {note.label:<8}  {note.text}"
            live.clear()
            reporter.write_line(sanitize_output(line), yellow=True)
    finally:
        live.clear()
    return reached
