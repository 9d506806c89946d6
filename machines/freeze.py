"""The `freeze` stage: F6 refuses a closed port, and the printed commands lead out of a FREEZE."""

import re
import shlex
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from machines import cluster, interrupted_restore, lab, suite, tarballs, topology
from machines.commands import format_tail
from machines.container import Container
from machines.expectations import AUTHORIZE_OPTION
from machines.operator_login import create_operator_login
from machines.pods.restore.operator import REFUSED_STATUS, Operator
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError, require_texts
lazy from machines.steps import Step

_SERVERS: Final = tuple(map(Container, topology.CONTROL_PLANES))
_AFTER_RESET: Final = interrupted_restore.InterruptionCase(
    "reset: done: rke-cp01", kills_runner=True
)
_F6_SELECTION: Final = ("-m", "destructive", AUTHORIZE_OPTION)
_FIREWALL_TABLE: Final = "closed_supervisor"
_FIREWALL_RULES: Final = f"""table inet {_FIREWALL_TABLE} {{
  chain input {{
    type filter hook input priority 0
    iifname != "lo" tcp dport {topology.SUPERVISOR_PORT} tcp flags & (syn | ack) == syn drop
  }}
}}
"""
_LIST_LEFTOVERS: Final = """
systemctl list-units --all --plain --no-legend 'rke2-undo-*' 'rke2-drill-*' 'rke2-reset-*'
find /etc/systemd/system -path '*/rke2-*.service.d/*acceptance*'
find /var/lib/rancher/rke2-acceptance/seal -type f ! -name seal.sh ! -name lock
"""
_SHOW_SEAL_STATE: Final = f"""
ls -di /var/lib/rancher/rke2-acceptance/seal/* {cluster.DATA_DIR}/server/db*
systemctl show --property=ActiveState,InvocationID,Job {cluster.SERVER_UNIT}
"""
_WRONG_NODE_STATUS: Final = 75
_SERVER_COMMAND: Final = re.compile(r"on (\S+):\s+(sudo /bin/sh \S+/seal\.sh .*)")
_DOWNLOAD_COMMAND: Final = re.compile(r"(?m)^ +(bash \S+)$")
_START_ADVICE: Final = re.compile(r"systemctl (?:\S+ )?(?:re)?start|seal\.sh (?:lift|free)")
# The timers must still be waiting at the end, so that only the cleanup can have removed them.
_UNDO_TIMER_SECONDS: Final = 1800
_NEXT_PREFIX: Final = "next: rke2-acceptance "
_WAIT_SECONDS: Final = 180.0
_RECOVERY_SECONDS: Final = 90.0


@dataclass(frozen=True, slots=True)
class _Team:
    """The lead, whose log is in `reports`, and a colleague who has no log."""

    lead: Operator
    colleague: Operator
    reports: Path

    def run_as_lead(self, command: str) -> str:
        """Run a command of the suite with the lead's log, and return its output."""
        self.lead.output = self.lead.run(_build_command(command, self.reports))
        return self.lead.output

    def run_printed(self, option: str) -> str:
        """Run the command with this option that the suite has just printed for the lead."""
        match = re.search(rf"rke2-acceptance .*{option}.*", self.lead.output)
        if not match:
            raise UnexpectedResultError(f"no command has {option}\n{self.lead.output}")
        line = match[0].replace("NAME", "Lead").replace("REASON", "the lab has caused this")
        self.lead.output = self.lead.run(line)
        return self.lead.output

    def run_gates(self, name: str, *selection: str) -> suite.SuiteRun:
        """Run gates with the lead's log, and save the output as `<name>.txt`."""
        return suite.run_suite(selection, reports=self.reports, output=self.reports / f"{name}.txt")


def verify_freeze(reports: Path, step: Step) -> None:
    """Run the stage on three healthy servers whose read-only gates have passed in `reports`."""
    with step("freeze: no agent ever joins"), _create_team(reports) as team:
        suite.attest_unsupported_gates(reports, ("C.5", "C.6"))
        run_until_failure(step, _STEPS, team, "freeze: ")
        _require_no_agent_joined()


def verify_wrong_terminal(reports: Path) -> None:
    """Leave a FREEZE, while pasting each printed start on the wrong servers, and then twice."""
    with _create_team(reports) as team:
        suite.attest_unsupported_gates(reports, ("C.5", "C.6"))
        _freeze(team)
        for server in _SERVERS:
            argv = _read_start_command(team, server)
            for other in _SERVERS:
                if other is not server:
                    _require_no_change(other, argv, _WRONG_NODE_STATUS)
            server.check_output(*argv)
            cluster.wait_for_active_unit(server, cluster.SERVER_UNIT)
            _require_no_change(server, argv, 0)
        _clear_latch(team)


def _require_no_change(server: Container, argv: list[str], status: int) -> None:
    """Require that a command has this exit status, and leaves seals, databases and RKE2 alone."""
    before = server.check_output("sh", "-ec", _SHOW_SEAL_STATE)
    result = server.run(argv)
    after = server.check_output("sh", "-ec", _SHOW_SEAL_STATE)
    if result.returncode != status or after != before:
        raise UnexpectedResultError(
            f"`{argv[-1]}` exited {result.returncode} on {server.machine.name}, expected {status} "
            f"and no change\nbefore:\n{before}\nafter:\n{after}"
        )
    require_texts(result.stdout + result.stderr, ["nothing was changed"])


@contextmanager
def _create_team(reports: Path) -> Iterator[_Team]:
    """Yield both operators. They are root, because only root can read the lab's inventory."""
    with create_operator_login() as login:
        lead = Operator(login, reports / "lead.txt")
        colleague = Operator(login, reports / "colleague.txt")
        yield _Team(lead, colleague, reports)


def _build_command(command: str, reports: Path) -> str:
    """Return the line that runs a command of the suite against the lab."""
    options = shlex.join([f"--inventory={lab.get_inventory_path()}", f"--reports={reports}"])
    return f"rke2-acceptance {command} {options}"


def _refuse_closed_port(team: _Team) -> None:
    """Drop new connections to the first server's supervisor, and require that F6 stops nothing."""
    show = ("systemctl", "show", "--property=ActiveState,InvocationID", cluster.SERVER_UNIT)
    before = [server.check_output(*show) for server in _SERVERS]
    _SERVERS[0].check_output("nft", "-f", "-", stdin=_FIREWALL_RULES)
    try:
        result = team.run_gates("closed-port", *_F6_SELECTION)
    finally:
        _SERVERS[0].check_output("nft", "delete", "table", "inet", _FIREWALL_TABLE)
    after = [server.check_output(*show) for server in _SERVERS]
    if after != before:
        raise UnexpectedResultError(f"a server was stopped: {before} became {after}")
    if result.exit_code != 1:
        raise UnexpectedResultError(
            f"exit {result.exit_code}, expected exit 1\n{format_tail(result.output, 40)}"
        )
    require_texts(result.output, ["FAIL P1", f"TCP {topology.SUPERVISOR_PORT}"])


def _freeze(team: _Team) -> None:
    """Kill F6 just after its reset, and let the lead choose a normal start."""
    suite.attest_unsupported_gates(team.reports, ("F6-2",))
    interrupted_restore.run_and_interrupt(_AFTER_RESET, team.reports, _UNDO_TIMER_SECONDS)
    _require_no_start_advised(team.run_as_lead("restore status"))
    team.run_printed("--authorize")


def _ask_as_colleague(team: _Team) -> None:
    """Require that each command names the FREEZE to someone with an empty log."""
    reports = team.colleague.login.home / "empty-log"
    for command, status in {"health": 1, "restore status": 0}.items():
        _require_no_start_advised(team.colleague.run(_build_command(command, reports), status))
        shutil.rmtree(reports)


def _require_no_start_advised(output: str) -> None:
    """Require that the output names the FREEZE, and has no command that starts a server."""
    require_texts(output, ["FROZEN"])
    if match := _START_ADVICE.search(" ".join(output.split())):
        raise UnexpectedResultError(f"the output advises `{match[0]}`\n{output}")


def _wait_for_next_step(team: _Team) -> str:
    """Repeat `restore status` for as long as it says to wait, and return its last output."""
    deadline = time.monotonic() + tarballs.scale_timeout(_WAIT_SECONDS)
    while "Do nothing until" in (output := team.run_as_lead("restore status")):
        if time.monotonic() > deadline:
            raise UnexpectedResultError(f"the wait does not end\n{output}")
        time.sleep(2)
    return output


def _start_server(team: _Team, server: Container) -> None:
    """Run the printed command that starts this server."""
    server.check_output(*_read_start_command(team, server))


def _read_start_command(team: _Team, server: Container) -> list[str]:
    """Require that the next step is one command on this server, and return how a user runs it."""
    output = _wait_for_next_step(team)
    commands = dict(_SERVER_COMMAND.findall(output))
    name = server.machine.name
    if list(commands) != [name]:
        raise UnexpectedResultError(f"the next step is not the start of {name}\n{output}")
    return ["runuser", "-u", topology.SSH_USER, "--", "sh", "-c", commands[name]]


def _start_normally(team: _Team) -> None:
    """Follow option 1, and let the colleague look before each start."""
    for server in _SERVERS:
        _ask_as_colleague(team)
        _start_server(team, server)


def _restore_again(team: _Team) -> None:
    """Start the first server normally, and then follow option 2."""
    _start_server(team, _SERVERS[0])
    for line in _DOWNLOAD_COMMAND.findall(_wait_for_next_step(team)):
        team.lead.run(line)
    team.run_printed("--replace")
    team.lead.follow(until="Stop RKE2")
    if not tarballs.is_real_rke2():
        # This mode of the lab has no runc, so only rke2-killall.sh can end its static pods.
        team.lead.run_action(status=REFUSED_STATUS)
        risk = f"killall {_SERVERS[0].machine.name}"
        require_texts(team.lead.run_restore("next", status=1), [f"{risk}: REASON"])
        team.lead.run_restore("next", f"--accept={risk}: the lab has no runc", AUTHORIZE_OPTION)
    team.lead.run_action()
    team.lead.follow()
    team.lead.run_restore("after")


def _clear_latch(team: _Team) -> None:
    """Run the last printed command, and require that nothing of the drill remains."""
    require_texts(_wait_for_next_step(team), ["The servers have recovered"])
    team.run_printed("--clear-latch")
    lab.wait_until_healthy(tarballs.scale_timeout(_RECOVERY_SECONDS))
    _require_no_leftovers()
    _require_no_agent_joined()


def _require_no_leftovers() -> None:
    """Require that no timer, guard, seal or marker ConfigMap exists."""
    leftovers = [
        f"{server.machine.name}: {line}"
        for server in _SERVERS
        for line in server.check_output("sh", "-ec", _LIST_LEFTOVERS).splitlines()
    ]
    config_maps = cluster.kubectl("get", "configmaps", "--all-namespaces", "--output=name")
    leftovers += [name for name in config_maps.split() if "rke2-acceptance" in name]
    if leftovers:
        raise UnexpectedResultError("\n".join(["the drill has left these behind:", *leftovers]))


def _require_no_agent_joined() -> None:
    """Require that only the servers have a Node, and that RKE2 runs on no agent."""
    nodes = cluster.kubectl("get", "nodes", "--output=jsonpath={.items[*].metadata.name}").split()
    for agent in topology.WORKERS:
        state = cluster.get_unit_state(Container(agent), "rke2-agent")
        if agent.name in nodes or state != "inactive":
            raise UnexpectedResultError(f"RKE2 is {state} on {agent.name}; the Nodes are {nodes}")


def _repeat_drill(team: _Team) -> None:
    """Run the gates that `status` lists, until F6 has passed and has left nothing behind."""
    completed: list[str] = []
    while True:
        output = team.run_as_lead("status")
        require_texts(output, [_NEXT_PREFIX])
        arguments = output.partition(_NEXT_PREFIX)[2].splitlines()[0].replace("NAME", "Lead")
        if arguments in completed:
            raise UnexpectedResultError(f"`status` repeats a step that has passed\n{output}")
        completed.append(arguments)
        result = team.run_gates(f"due-{len(completed)}", *shlex.split(arguments))
        result.require_verdicts("PASS", "ATTESTED")
        if {"F6-3", "F6-2R"} <= result.verdicts.keys():
            _require_no_leftovers()
            return


_STEPS: Final = {
    "while nftables drops new connections to 9345, F6 stops no server": _refuse_closed_port,
    "a kill just after the reset leaves the servers FROZEN": _freeze,
    "option 1 starts each server, and a colleague is told to start none": _start_normally,
    "after option 1, no timer, guard, seal or marker remains": _clear_latch,
    "a second kill leaves the servers FROZEN again": _freeze,
    "option 2 restores again after a normal start": _restore_again,
    "after option 2, no timer, guard, seal or marker remains": _clear_latch,
    "a newly authorized F6 passes": _repeat_drill,
}
