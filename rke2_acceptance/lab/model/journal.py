"""Writes a host's journal and the log files of its etcd pod."""

from datetime import datetime, timedelta

from rke2_acceptance.lab.components.pods.objects import derive_manifest_hash
from rke2_acceptance.lab.model.host import Host, JournalEntry
from rke2_acceptance.lab.model.versions import get_static_pod_image
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import Invocation

RKE2_SERVER_JOURNAL_UNIT = "rke2-server.service"


_STARTUP_ENTRIES = (
    (0, "keepalived.service", "systemd", "Starting keepalived.service - Keepalive Daemon..."),
    (1, "keepalived.service", "Keepalived_vrrp", "(VI_1) Entering BACKUP STATE (init)"),
    (2, "keepalived.service", "Keepalived_vrrp", "VRRP_Script(check_rke2_api) succeeded"),
    (
        48,
        RKE2_SERVER_JOURNAL_UNIT,
        "systemd",
        f"Starting {RKE2_SERVER_JOURNAL_UNIT} - Rancher Kubernetes Engine v2 (server)...",
    ),
    (
        49,
        RKE2_SERVER_JOURNAL_UNIT,
        "rke2",
        'level=info msg="Starting rke2 {version} (c4f306e6)"',
    ),
    (93, RKE2_SERVER_JOURNAL_UNIT, "rke2", 'level=info msg="rke2 is up and running"'),
    (
        93,
        RKE2_SERVER_JOURNAL_UNIT,
        "systemd",
        f"Started {RKE2_SERVER_JOURNAL_UNIT} - Rancher Kubernetes Engine v2 (server).",
    ),
)


def write_startup_journal(world: World, host: Host, since: datetime) -> None:
    """Write the journal entries of a server's first start, beginning at `since`."""
    for seconds, unit, program, message in _STARTUP_ENTRIES:
        if unit not in host.units:
            continue
        timestamp = since + timedelta(seconds=seconds)
        pid = 1 if program == "systemd" else host.units[unit].pid
        text = f'time="{timestamp:%Y-%m-%dT%H:%M:%SZ}" {message}' if program == "rke2" else message
        text = text.format(version=world.layout.rke2_version)
        host.journal.append(JournalEntry(timestamp, unit, program, pid, text))
    if host.machine.has_etcd:
        write_etcd_log(world, host, '{"level":"info","msg":"ready to serve client requests"}')


def write_journal_entry(
    world: World, host: Host, unit: str, message: str, *, program: str = ""
) -> None:
    """Add a journal entry at the host's current time."""
    unit_state = host.units.get(unit)
    program = program or unit.partition("-")[0].partition(".")[0]
    pid = 1 if program == "systemd" else (unit_state.pid if unit_state else 0) or 2877
    host.journal.append(JournalEntry(world.now(host), unit, program, pid, message))


def write_rke2_journal_entry(world: World, host: Host, level: str, message: str) -> None:
    """Add a logrus line from rke2-server to the journal."""
    write_journal_entry(
        world, host, RKE2_SERVER_JOURNAL_UNIT, format_logrus_line(world, host, level, message)
    )


def format_logrus_line(world: World, host: Host, level: str, message: str) -> str:
    """Return a logrus line as RKE2 prints it to a file or a pipe."""
    quoted = message.replace("\\", "\\\\").replace('"', '\\"')
    return f'time="{world.now(host):%Y-%m-%dT%H:%M:%SZ}" level={level} msg="{quoted}"'


def print_logrus_line(call: Invocation, level: str, message: str) -> None:
    """Print a logrus line on the stderr of an rke2 command."""
    call.print_error(format_logrus_line(call.world, call.host, level, message))


def fail_with_fatal_log(call: Invocation, text: str) -> int:
    """Print the fatal log line of a failed rke2 command and return exit status 1."""
    print_logrus_line(call, "fatal", f"Error: {text}")
    return 1


def write_etcd_log(world: World, host: Host, line: str, *, new_container: bool = False) -> None:
    """Append a line to the etcd pod's log. `new_container` starts a new log file."""
    image = get_static_pod_image("etcd", host.rke2.process, host.rke2.etcd)
    manifest = derive_manifest_hash(world.seed, f"etcd-{host.name}", image)
    directory = f"/var/log/pods/kube-system_etcd-{host.name}_{manifest}/etcd"
    timestamp = f"{world.now(host):%Y-%m-%dT%H:%M:%S.%f}000Z"
    if new_container or not host.etcd_logs:
        path = f"{directory}/{len(host.etcd_logs)}.log"
        host.files.add_file(path, b"", 0o640)
        host.etcd_logs.append(path)
    host.files.write(
        host.etcd_logs[-1], f"{timestamp} stderr F {line}\n".encode(), "root", append=True
    )
