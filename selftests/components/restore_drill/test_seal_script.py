"""Runs the real `seal.sh` in a temporary directory, and checks each of its refusals.

The script's directories are moved below that directory. Shell functions stand in for `systemctl`,
`ss`, `curl`, `sleep` and `sync`, and the real programs of those names are not on its PATH. `FAIL`
is a shell pattern for the commands that fail.
"""

import fcntl
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from rke2_acceptance.components.restore_drill import seal
from rke2_acceptance.components.restore_drill.reset import read_reset_functions
from rke2_acceptance.components.restore_drill.seal import ServerSeal
from rke2_acceptance.records.report.layout import wrap_text
from selftests.components.restore_drill.fake_servers import CP01

SCRIPT = Path(seal.__file__).with_suffix(".sh")
DIRECTORIES = {
    seal.SEAL_DIR: "seal",
    "/run/rke2-acceptance": "run",
    "/var/lib/rancher/rke2/server": "data",
    "/etc/systemd/system": "systemd",
}
TOOLS = "cat chmod cut env flock grep ls mkdir mv rm sed sh sha256sum timeout touch"
STAND_INS = r"""
fails() { [ "$FAIL" ] && case "$*" in $FAIL) return 0;; esac; return 1; }
record() { echo "$*" >>"$ROOT/calls"; ! fails "$@"; }
systemctl() {
    echo "$*" >>"$ROOT/systemctl"
    case "$*" in
    "show -p ActiveState "*) echo "ActiveState=$STATE";;
    "show -p Job "*) echo "Job=$JOB";;
    "show -p DropInPaths "*) echo "DropInPaths=${DROP_INS-$GUARD}";;
    *" Environment "*) echo 'A=secret "B=x y"'; ! fails variables;;
    *" EnvironmentFiles "*) printf '%s (ignore_errors=yes)\n' /first /second; ! fails files;;
    "--no-block start "*) STATE=$STARTED_STATE; record start;;
    "stop rke2-undo-"*) record stop-timer;;
    "reset-failed "*) ;;
    *) record "$1";;
    esac
}
ss() {
    echo "$*" >"$ROOT/request"
    case "$*" in *":$PORT"*) echo "LISTEN 0 4096 *:$PORT *:*";; esac
    ! fails ss
}
curl() { echo "$*" >"$ROOT/request"; echo "$MEMBERS"; ! fails curl; }
timeout() { echo "$*" >"$ROOT/request"; command timeout "$@"; }
sleep() { :; }
sync() { echo "$*" >>"$ROOT/synced"; ! fails sync "$@"; }
mv() { ! fails mv "$@" && command mv "$@"; }
rm() { ! fails rm "$@" && command rm "$@"; }
mkdir() { command mkdir "$@" && ! fails mkdir; }
cat() { command cat "$@" && ! fails cat; }
chmod() { ! fails chmod && command chmod "$@"; }
touch() { ! fails touch && command touch "$@"; }
"""
GUARD = "systemd/rke2-server.service.d/90-rke2-acceptance.conf"
OPEN = "run/open-R"
SPARE = "seal/spare-R"
SEALED = "seal/sealed-R"
RESET = "seal/reset-R"
RESTORED = "seal/restored-R"
DB = "data/db/etcd/name"
ASIDE = "data/db.sealed-R/etcd/name"
BEFORE = "data/db.before-R/etcd/name"
STRAY = "data/db.stray-R/etcd/name"
OPENED = {OPEN, SPARE, DB}
SEALED_PEER = {OPEN, SEALED, ASIDE}
FREED = {SPARE, DB}
UNIT = "rke2-server.service"
TIMER = "rke2-undo-R-F6-3.*"
START = [f"reset-failed {UNIT}", f"--no-block start {UNIT}"]
OLD_MEMBERS = '[{"name":"first-1"},{"name":"peer-1"}]'
NOT_DOWN = [
    {"STATE": "active"},
    {"STATE": "activating"},
    {"STATE": "deactivating"},
    {"STATE": ""},
    {"JOB": "17"},
    {"PORT": "2379"},
    {"PORT": "2380"},
    {"FAIL": "ss"},
]


@pytest.fixture(scope="module")
def tools(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tools")
    for name in TOOLS.split():
        (directory / name).symlink_to(shutil.which(name))
    return directory


class Server:
    """The files of one server. A test names the ones that exist, relative to `root`."""

    def __init__(self, root, tools):
        self.root = root
        self.tools = tools
        (root / "seal").mkdir()
        # A test of the lock must not wait a minute for it.
        text = self.relocate(SCRIPT.read_text()).replace(" -w 60 ", " -w 0 ")
        (root / "seal.sh").write_text(STAND_INS + read_reset_functions() + text)

    def relocate(self, text):
        pattern = "|".join(DIRECTORIES)
        assert not re.search(r"/(etc|run|var)/", re.sub(pattern, "", text))
        return re.sub(pattern, lambda match: f"{self.root}/{DIRECTORIES[match[0]]}", text)

    def create(self, files):
        for name in files:
            path = self.root / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text("peer-1")

    def run_shell(self, *arguments, stdin=b"", **variables):
        environment = {
            "PATH": str(self.tools),
            "ROOT": str(self.root),
            "STATE": "inactive",
            "STARTED_STATE": "activating",
            "PORT": "none",
            "MEMBERS": OLD_MEMBERS,
        }
        return subprocess.run(
            ["/bin/sh", *arguments],
            cwd=self.root,
            env=environment | variables,
            input=stdin,
            capture_output=True,
            check=False,
        ).returncode

    def run(self, command, files, **variables):
        """Return the exit status, the files afterwards, and what systemd was told to do."""
        self.create(files)
        verb, *arguments = command.split()
        status = self.run_shell("seal.sh", verb, "R", *arguments, **variables)
        paths = (path for path in self.root.glob("*/**/*") if path.is_file())
        remaining = {str(path.relative_to(self.root)) for path in paths} - {"seal/lock"}
        calls = self.root / "calls"
        return status, remaining, calls.read_text().split() if calls.exists() else []


@pytest.fixture
def server(tmp_path, tools):
    return Server(tmp_path, tools)


@pytest.mark.parametrize(
    ("command", "before", "after", "calls"),
    [
        ("open", {DB}, {*OPENED, GUARD}, ["daemon-reload"]),
        ("do 60 touch data/done", OPENED, {*OPENED, "data/done"}, []),
        ("seal", OPENED, SEALED_PEER, []),
        ("commit", OPENED, {OPEN, RESET, DB}, []),
        ("free", OPENED, FREED, ["start"]),
        ("free", {DB}, {DB}, ["start"]),
        ("free sent", OPENED, FREED, ["start"]),
        ("free", SEALED_PEER, FREED, ["stop", "start"]),
        ("free", {*SEALED_PEER, DB}, {*FREED, STRAY}, ["stop", "start"]),
        ("lift", {RESET, DB}, {RESTORED, DB}, ["start"]),
        ("lift", {SEALED, ASIDE}, {SPARE, BEFORE}, ["start"]),
        ("late first", OPENED, FREED, ["start"]),
        ("late first", SEALED_PEER, FREED, ["stop", "start"]),
        ("late first", {OPEN, SEALED, DB}, FREED, ["start"]),
        ("end", {*OPENED, GUARD}, {DB}, ["stop-timer", "daemon-reload"]),
        ("end", {RESTORED, ASIDE, GUARD}, {BEFORE}, ["stop-timer", "daemon-reload"]),
    ],
)
def test_a_step_that_is_in_turn_is_done(server, command, before, after, calls):
    assert server.run(command, before) == (0, after, calls)


@pytest.mark.parametrize(
    ("verb", "before", "after", "calls"),
    [
        ("lift", {SEALED, ASIDE}, {SPARE, BEFORE}, ["start"]),
        ("lift", {RESET, DB}, {RESTORED, DB}, ["start"]),
        ("free", SEALED_PEER, FREED, ["stop", "start"]),
        ("end", {*OPENED, GUARD}, {DB}, ["stop-timer", "daemon-reload"]),
    ],
)
def test_a_printed_command_acts_only_on_the_node_that_it_names(server, verb, before, after, calls):
    assert server.run(f"{verb} cp1", before, NODE="cp10") == (75, before, [])
    assert server.run(f"{verb} cp1", before, NODE="cp1") == (0, after, calls)


@pytest.mark.parametrize("files", [{RESTORED, DB}, {SPARE, BEFORE, DB}, {DB}])
def test_a_printed_lift_changes_nothing_the_second_time(server, files):
    assert server.run("lift cp1", files, NODE="cp1") == (0, files, [])


@pytest.mark.parametrize("mark", ["seal/sealed-other", "seal/reset-other"])
def test_the_printed_lift_of_an_earlier_run_does_not_succeed_on_a_sealed_node(server, mark):
    assert server.run("lift cp1", {mark}, NODE="cp1") == (75, {mark}, [])


@pytest.mark.parametrize("keep_commands", [True, False])
@pytest.mark.parametrize("template", ["{}", "on cp1: `{}`", "if it is healthy, on cp1: {}"])
def test_the_console_keeps_a_printed_command_on_one_line(servers, template, keep_commands):
    node = servers.context.cluster.node(CP01)
    command = seal.format_printed_command("lift", "20261130T110947Z-c61528", node)
    lines = wrap_text(" " * 10, template.format(command), keep_commands=keep_commands)
    assert any(command in line for line in lines)


def test_a_failed_unit_is_down(server):
    assert server.run("seal", OPENED, STATE="failed") == (0, SEALED_PEER, [])


@pytest.mark.parametrize(
    ("command", "files", "expected"),
    [
        ("open", {DB}, ["daemon-reload", f"show -p DropInPaths {UNIT}"]),
        ("seal", OPENED, [f"show -p ActiveState {UNIT}", f"show -p Job {UNIT}"]),
        ("free", SEALED_PEER, [f"stop {UNIT}", *START]),
        ("late first", OPENED, [*START, f"show -p ActiveState {UNIT}"]),
        ("end", OPENED, [f"stop {TIMER}", f"reset-failed {TIMER}", "daemon-reload"]),
    ],
)
def test_systemd_gets_the_right_units_and_options(server, command, files, expected):
    """`reset-failed` clears the failures that would block a start or the next drill."""
    server.run(command, files)
    assert (server.root / "systemctl").read_text().splitlines() == expected


def test_a_server_is_down_only_if_nothing_listens_on_the_tcp_ports_of_etcd(server):
    server.run("seal", OPENED)
    assert (server.root / "request").read_text() == "-Hltn sport = :2379 or sport = :2380\n"


def test_the_guard_and_the_script_are_on_disk_before_a_server_is_stopped(server):
    server.run("open", {DB})
    synced = (server.root / "synced").read_text().replace(f"{server.root}/", "").split()
    assert synced == [f"{GUARD}.new", str(Path(GUARD).parent), "systemd", "seal", "seal.sh"]


@pytest.mark.parametrize(
    ("command", "files", "status"),
    [
        ("do 60 touch data/done", FREED, 75),
        ("do 60 touch data/done", {*FREED, "run/open-another"}, 75),
        ("seal", FREED, 75),
        ("commit", FREED, 75),
        ("seal", {OPEN, DB}, 1),
        ("seal", {OPEN, RESET, DB}, 1),
        ("commit", {OPEN, RESET, DB}, 1),
        ("commit", {OPEN, RESTORED, DB}, 1),
        ("free", {OPEN, RESET, DB}, 76),
        ("free", {RESTORED, DB}, 76),
        ("free sent", {DB}, 76),
        ("lift", OPENED, 1),
        ("lift", {RESTORED, DB}, 1),
        ("lift", {SEALED, DB}, 1),
        ("late first", {OPEN, RESET, DB}, 0),
        ("late first", {RESTORED, DB}, 0),
        ("end", {*SEALED_PEER, GUARD}, 75),
        ("end", {OPEN, RESET, DB, GUARD}, 75),
    ],
)
def test_a_step_that_is_out_of_turn_changes_nothing(server, command, files, status):
    assert server.run(command, files) == (status, files, [])


def test_no_step_runs_while_another_holds_the_lock(server):
    with (server.root / "seal" / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert server.run("commit", OPENED) == (77, OPENED, [])


def test_a_fenced_command_does_not_inherit_the_lock(server):
    (server.root / "list.sh").write_text("ls -l /proc/self/fd/ >descriptors")
    assert server.run("do 60 sh list.sh", OPENED)[0] == 0
    assert "seal/lock" not in (server.root / "descriptors").read_text()


def test_a_fenced_command_that_ignores_its_time_limit_is_killed(server):
    server.run("do 60 touch data/done", OPENED)
    assert (server.root / "request").read_text() == "-k 5 60 touch data/done\n"


def test_a_fenced_command_is_ended_at_its_time_limit(server):
    (server.root / "wait.sh").write_text(f"exec {shutil.which('sleep')} 5")
    assert server.run("do 0.01 sh wait.sh", OPENED) == (124, OPENED, [])


@pytest.mark.parametrize("state", NOT_DOWN, ids=str)
def test_the_database_of_a_server_that_may_be_running_is_not_moved(server, state):
    assert server.run("seal", OPENED, **state) == (75, {OPEN, SEALED, DB}, [])


@pytest.mark.parametrize("state", NOT_DOWN, ids=str)
def test_a_server_that_may_be_running_is_not_reset_and_its_run_is_closed(server, state):
    assert server.run("commit", OPENED, **state) == (75, FREED, ["start"])


@pytest.mark.parametrize("files", [SEALED_PEER, {SEALED, DB}, {SPARE, ASIDE}], ids=sorted)
@pytest.mark.parametrize(
    ("answer", "status"),
    [
        ({"FAIL": "curl"}, 1),
        ({"MEMBERS": "<html>"}, 1),
        ({"MEMBERS": '[{"name":"first-2"}]'}, 0),
        ({"MEMBERS": '[{"name":"peer-12"}]'}, 0),
    ],
    ids=str,
)
def test_the_timer_leaves_a_peer_sealed_unless_the_first_server_lists_it(
    server, files, answer, status
):
    """Status 1 makes systemd run the timer's command again, and 0 ends it."""
    assert server.run("late first", files, **answer) == (status, files, [])


@pytest.mark.parametrize("has_file", [False, True])
def test_the_timer_leaves_a_peer_sealed_whose_name_is_unknown(server, has_file):
    if has_file:
        server.create({ASIDE})
        (server.root / ASIDE).write_text("")
    files = {SEALED, ASIDE} if has_file else {SEALED}
    assert server.run("late first", {SEALED}, MEMBERS='[{"name":""}]') == (1, files, [])


def test_the_timer_asks_the_first_server_directly_over_verified_tls_with_a_time_limit(server):
    server.run("late first", SEALED_PEER)
    request = f" {(server.root / 'request').read_text().strip()} "
    tls = server.root / "data/tls/etcd"
    for words in (
        "-sSf",
        "--noproxy first",
        "-m 9",
        f"--cacert {tls}/peer-ca.crt",
        f"--cert {tls}/peer-server-client.crt",
        f"--key {tls}/peer-server-client.key",
        "https://first:2380/members",
    ):
        assert f" {words} " in request
    assert not {"-k", "--insecure"} & {*request.split()}


@pytest.mark.parametrize(
    ("command", "before", "after", "calls"),
    [
        ("seal", {*OPENED, ASIDE}, {*SEALED_PEER, DB}, []),
        ("free", {SEALED, ASIDE, DB, STRAY}, {SEALED, ASIDE, DB, STRAY}, ["stop"]),
        ("lift", {SEALED, ASIDE, BEFORE}, {SEALED, ASIDE, BEFORE}, []),
        ("end", {SPARE, ASIDE, BEFORE}, {SPARE, ASIDE, BEFORE}, ["stop-timer"]),
    ],
)
def test_no_database_is_moved_into_another_one(server, command, before, after, calls):
    assert server.run(command, before) == (1, after, calls)


def test_the_timer_starts_a_server_that_is_not_sealed_without_asking_the_first_one(server):
    assert server.run("late first", OPENED, FAIL="curl") == (0, FREED, ["start"])


def test_the_timer_tries_again_if_the_database_was_not_put_back(server):
    result = server.run("late first", SEALED_PEER, FAIL="stop", STATE="active")
    assert result == (1, {SEALED, ASIDE}, ["stop"])


def test_a_server_that_keeps_the_mark_of_a_refused_reset_is_not_started(server):
    result = server.run("commit", OPENED, FAIL="mv */spare-R", STATE="active")
    assert result == (75, {OPEN, RESET, DB}, [])


@pytest.mark.parametrize("state", ["failed", "inactive"])
def test_the_timer_tries_again_if_the_server_did_not_start(server, state):
    assert server.run("late first", OPENED, STARTED_STATE=state) == (1, FREED, ["start"])


@pytest.mark.parametrize(
    ("command", "before", "failing", "after", "calls"),
    [
        ("open", {DB}, "mkdir", {DB}, []),
        ("open", {DB}, "chmod", {DB, f"{GUARD}.new"}, []),
        ("open", {DB}, "touch", {DB, GUARD}, ["daemon-reload"]),
        ("open", {DB}, "sync *.new", {DB, f"{GUARD}.new"}, []),
        ("open", {DB}, "mv *", {DB, f"{GUARD}.new"}, []),
        ("open", {DB}, "sync */systemd", {DB, GUARD}, []),
        ("open", {DB}, "daemon-reload", {DB, GUARD}, ["daemon-reload"]),
        ("open", {DB}, "sync */seal *", {*OPENED, GUARD}, ["daemon-reload"]),
        ("seal", OPENED, "sync */seal", {OPEN, SEALED, DB}, []),
        ("seal", OPENED, "mv */db *", {OPEN, SEALED, DB}, []),
        ("seal", OPENED, "sync */data", SEALED_PEER, []),
        ("commit", OPENED, "sync */seal", {OPEN, RESET, DB}, []),
        ("free", SEALED_PEER, "rm *", SEALED_PEER, []),
        ("free", SEALED_PEER, "stop", {SEALED, ASIDE}, ["stop"]),
        ("free", {SEALED, ASIDE, DB}, "mv *stray*", {SEALED, ASIDE, DB}, ["stop"]),
        ("free", SEALED_PEER, "mv */db", {SEALED, ASIDE}, ["stop"]),
        ("free", SEALED_PEER, "sync */data", {SEALED, DB}, ["stop"]),
        ("free", SEALED_PEER, "mv */spare-R", {SEALED, DB}, ["stop"]),
        ("lift", {RESET, DB}, "mv *", {RESET, DB}, []),
        ("lift", {SEALED, ASIDE}, "sync */data", {SEALED, BEFORE}, []),
        ("lift", {SEALED, ASIDE}, "mv */spare-R", {SEALED, BEFORE}, []),
        ("late first", SEALED_PEER, "cat", SEALED_PEER, []),
        ("late first", OPENED, "start", FREED, ["start"]),
        ("end", {SPARE, ASIDE, GUARD}, "mv *", {SPARE, ASIDE, GUARD}, ["stop-timer"]),
        ("end", {GUARD}, "rm *.conf", {GUARD}, ["stop-timer"]),
        ("end", {RESTORED, GUARD}, "rm */restored-R", {RESTORED, GUARD}, ["stop-timer"]),
    ],
)
def test_a_step_ends_at_the_first_command_that_fails(
    server, *, command, before, failing, after, calls
):
    assert server.run(command, before, FAIL=failing) == (1, after, calls)


def test_the_run_is_not_opened_unless_systemd_reads_the_guard(server):
    assert server.run("open", {DB}, DROP_INS="") == (75, {DB, GUARD}, ["daemon-reload"])


@pytest.mark.parametrize("other", ["run/open-other", "seal/sealed-other", "seal/reset-other"])
def test_the_guard_stays_while_another_run_needs_it(server, other):
    assert server.run("end", {SPARE, GUARD, other}) == (0, {GUARD, other}, ["stop-timer"])


@pytest.mark.parametrize(("mark", "status"), [(SPARE, 0), (RESTORED, 0), (SEALED, 1), (RESET, 1)])
def test_the_guard_closes_the_run_at_any_start_and_refuses_a_sealed_server(server, mark, status):
    server.run("open", {mark})
    guard = (server.root / GUARD).read_text()
    patterns = re.findall(rf"(?m)^AssertPathExistsGlob=!{re.escape(str(server.root))}/(.*)", guard)
    assert any(Path(mark).match(pattern) for pattern in patterns) == bool(status)
    (command,) = re.findall(r"(?m)^ExecStartPre=(.*)", guard)
    assert server.run_shell("-c", command) == status
    assert not (server.root / OPEN).exists()


@pytest.mark.parametrize("is_complete", [True, False])
def test_only_a_complete_upload_replaces_the_script(server, servers, is_complete):
    ServerSeal(servers.context).install_script(servers.context.cluster.node(CP01))
    request = servers.commands[f"install {CP01}"]
    assert request.stdin.startswith(f"NODE={CP01}\n".encode())
    command = server.relocate(request.command.removeprefix("sudo -n "))
    stdin = request.stdin if is_complete else request.stdin[:-10]
    assert (server.run_shell("-c", command, stdin=stdin) == 0) is is_complete
    installed = server.root / "seal" / "seal.sh"
    assert installed.exists() is is_complete
    assert not is_complete or installed.stat().st_mode & 0o077 == 0


@pytest.mark.parametrize("failing", ["", "variables", "files"])
def test_the_reset_is_launched_only_with_the_whole_environment_of_the_server(server, failing):
    program = server.root / "systemd-run"
    program.write_text('#!/bin/sh\necho "$*" >"$ROOT/calls"\n')
    program.chmod(0o755)
    path = f"{server.root}:{server.tools}"
    status, files, arguments = server.run("launch run/env -- reset", (), FAIL=failing, PATH=path)
    if failing:
        assert (status, files, arguments) == (1, set(), [])
        return
    saved = server.root / "run/env"
    assert saved.read_text() == 'A=secret\nB="x y"\n'
    assert saved.stat().st_mode & 0o077 == 0
    assert " ".join(arguments) == (
        "--quiet --no-block -p KillMode=process -p Delegate=yes -p LimitNOFILE=1048576 "
        "-p TasksMax=infinity -p EnvironmentFile=run/env -p EnvironmentFile=-/first "
        "-p EnvironmentFile=-/second -- reset"
    )
