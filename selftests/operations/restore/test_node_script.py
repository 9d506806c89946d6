"""Runs the scripts of a restore with real shells, in a directory that stands for a server.

Only systemd, `ss` and RKE2 are replaced. The machines lab runs the scripts with real systemd.
"""

import hashlib
import os
import random
import subprocess
from contextlib import suppress
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.backup.saved_token import hash_password
from rke2_acceptance.operations.restore import scripts
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.observation import parse_node_state
from rke2_acceptance.operations.restore.state import NodeSettings
from selftests.operations.health.harness import load_example

SNAPSHOT = b"\0a snapshot\n"
PASSWORD = "with:colon $and \\n"
REFUSED = 75
PROGRAMS = {
    "systemctl": r"""
        case "$*" in
        list-units*) cat "$ROOT/reset-units" 2>/dev/null || true ;;
        *ActiveState*) cat "$ROOT/unit-state" ;;
        *DropInPaths*) ls "$ROOT"/UNIT_DIR/*/* 2>/dev/null ;;
        *EnvironmentFiles*) echo "/etc/default/rke2-server (ignore_errors=yes)" ;;
        *Environment*) printf '%s\n' 'RKE2_TOKEN=in-the-unit "NO_PROXY=a \"b\" c"' ;;
        "stop rke2-server"* | "stop rke2-agent"*) echo inactive >"$ROOT/unit-state" ;;
        *" start "*) echo active >"$ROOT/unit-state" ;;
        esac""",
    "systemd-run": """
        echo "$*" >"$ROOT/systemd-run.log"
        cp "$ROOT"/STATE_DIR/*/reset.env "$ROOT"
        while [ "$1" != -- ]; do shift; done
        shift
        "$@" || true""",
    "rke2": """
        [ "$1" != --version ] || exec echo "rke2 version v1.36.3+rke2r1 (abc)"
        echo "$*" >>"$ROOT/rke2.log"
        mkdir -p "$ROOT/data/server/db/etcd/member/wal"
        echo "restart without --cluster-reset flag now" >&2
        exit "$RESET_STATUS"
        """,
    "ss": 'cat "$ROOT/listeners" 2>/dev/null || true',
    "pgrep": 'test -e "$ROOT/shim-runs"',
    # The scripts use bash only to probe a port.
    "bash": 'test -e "$ROOT/port-is-open"',
    **dict.fromkeys(("rke2-killall.sh", "curl", "sync", "sleep"), ""),
}


class Server:
    def __init__(self, root, shell):
        self.root = root
        (root / "bin").mkdir()
        (root / "bin/sh").symlink_to(shell)
        for name, text in PROGRAMS.items():
            (root / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
            (root / "bin" / name).chmod(0o755)
        (root / "unit-state").write_text("active\n")
        (root / "MOUNTS_FILE").touch()
        (root / "data/server/db/etcd/member/wal").mkdir(parents=True)
        (root / "data/server/db/etcd/member/wal/0.wal").write_text("the last copy")
        path = f"{root}/bin:{os.defpath}"
        self.environment = {"PATH": path, "ROOT": str(root), "RESET_STATUS": "0"}
        self.cluster = load_example("single-server")
        self.node = self.cluster.first_control_plane
        self.paths = Rke2Paths(prefix=str(root), data_dir=f"{root}/data")
        self.attempt = Attempt(
            id="one",
            server=self.node.name,
            digest=hashlib.sha256(SNAPSHOT).hexdigest(),
            password_hash=hash_password(PASSWORD),
        )

    def shell(self, *arguments, stdin=b""):
        argv = [self.root / "bin/sh", *arguments]
        return subprocess.run(
            argv, input=stdin, env=self.environment, capture_output=True, check=False
        )

    def read_state(self):
        script = scripts.build_observation_script(self.node, self.paths)
        return self.shell(stdin=script.encode()).stdout.decode()

    def observe(self):
        return parse_node_state(self.cluster, self.node, self.read_state())

    def build_guard(self, **changes):
        settings = NodeSettings(config_file=f"{self.root}/config.yaml")
        state = replace(self.observe(), paths=self.paths, settings=settings, **changes)
        return scripts.build_guard_script(self.cluster, self.attempt, state).encode()

    def step(self, name, stdin=b""):
        return self.shell(
            scripts.get_script_path("one", self.node.name), name, stdin=stdin
        ).returncode

    def prepare_reset(self):
        assert self.shell(stdin=self.build_guard()).returncode == 0
        assert self.step("upload", SNAPSHOT[:-1]) == REFUSED
        assert self.step("upload", SNAPSHOT) == 0
        assert self.step("reset") == REFUSED
        assert self.step("stop") == 0


@pytest.fixture(params=["/bin/sh", "/bin/bash"])
def server(tmp_path, monkeypatch, request):
    for name in scripts.SYSTEM_PATHS:
        monkeypatch.setitem(scripts.SYSTEM_PATHS, name, str(tmp_path / name))
    return Server(tmp_path, request.param)


def test_the_reset_runs_once_with_the_units_environment_and_keeps_the_data(server):
    root = server.root
    server.prepare_reset()
    assert server.step("save-database") == 0
    assert [server.step(name) for name in ("may-start", "start", "run-reset")] == [REFUSED] * 3
    assert server.step("reset") == 0
    assert [server.step(name) for name in ("reset", "run-reset", "stop", "undo")] == [REFUSED] * 4
    kept = root / "data/server/restore-one"
    assert (root / "rke2.log").read_text() == (
        f"server --cluster-reset --cluster-reset-restore-path={kept}/snapshot --etcd-s3=false\n"
    )
    assert (root / "reset.env").read_text() == 'RKE2_TOKEN=in-the-unit\nNO_PROXY="a \\"b\\" c"\n'
    assert "in-the-unit" not in (root / "systemd-run.log").read_text()
    assert "EnvironmentFile=-/etc/default/rke2-server" in (root / "systemd-run.log").read_text()
    assert [server.step(name) for name in ("start", "may-start", "finish")] == [0, 0, 0]
    assert [server.step(name) for name in ("guard", "stop", "set-aside")] == [REFUSED] * 3
    assert server.observe().preserved == (f"{root}/data/server/db/etcd-before-one",)
    assert b"the last copy" in (kept / "present.tar").read_bytes()
    assert not any(
        path.stat().st_mode & 0o077 for path in [*kept.iterdir(), *root.glob("STATE_DIR/*/*")]
    )


def test_a_snapshot_shows_errors_but_no_warnings_about_unknown_flags(server):
    assert server.shell(stdin=server.build_guard()).returncode == 0
    (server.root / "bin/rke2").write_text(
        "#!/bin/sh\n"
        "echo 'Unknown flag --tls-san found in config.yaml, skipping' >&2\n"
        "echo 'no space left on device' >&2\n"
    )
    result = server.shell(scripts.get_script_path("one", server.node.name), "save-snapshot")
    assert result.returncode == REFUSED
    assert b"no space left" in result.stderr
    assert b"Unknown flag" not in result.stderr


def test_the_success_line_does_not_outweigh_the_exit_status(server):
    server.environment["RESET_STATUS"] = "1"
    server.prepare_reset()
    server.step("reset")
    assert server.observe().reset_status == 1
    assert server.step("start") == REFUSED


def test_a_truncated_script_another_host_and_an_old_attempt_do_nothing(server):
    guard = server.build_guard()
    assert server.shell(stdin=guard[:-3]).returncode != 0
    assert server.shell(stdin=server.build_guard(machine="another host")).returncode == REFUSED
    assert not (server.root / "STATE_DIR").exists()
    assert server.shell(stdin=guard).returncode == 0
    server.attempt.id = "two"
    assert server.shell(stdin=server.build_guard()).returncode == 0
    assert server.shell(stdin=guard).returncode == server.step("stop") == REFUSED


def test_a_token_is_read_as_editors_save_it_and_is_removed_by_undo(server):
    server.shell(stdin=server.build_guard())
    assert server.step("set-token", b"wrong") == REFUSED
    assert server.step("set-token", f"\ufeffK10{'a' * 64}::server:{PASSWORD} \r\n".encode()) == 0
    stored = server.root / "config.yaml.token-one"
    assert stored.read_text() == f"{PASSWORD}\n"
    assert stored.stat().st_mode & 0o777 == 0o600
    assert server.step("undo") == 0
    assert [path.name for path in server.root.rglob("*token*")] == ["token-set"]


def test_damaged_output_of_the_observation_gives_only_parse_errors(server):
    server.shell(stdin=server.build_guard())
    text = (
        'members [{"id":1,"peerURLs":["https://[::1]:2380"],"name":"a-1"}]\n' + server.read_state()
    )
    generator = random.Random(1)
    for _ in range(300):
        position = generator.randrange(text.rindex("end"))
        with pytest.raises(ParseError):
            parse_node_state(server.cluster, server.node, text[:position])
        damaged = text[:position] + generator.choice('\n ;$["9\x1b') + text[position + 1 :]
        with suppress(ParseError):
            assert parse_node_state(server.cluster, server.node, damaged).record.id.isprintable()
