"""Tests of the fake cluster reset, with scripts that imitate the output of etcd's tools."""

import base64
import dataclasses
import re
import socket

import pytest

from machines.guest import (
    __main__ as commands,
)
from machines.guest import balancer, bootstrap, etcd, reset
from rke2_acceptance.cluster.queries.log_lines import parse_log_line
from rke2_acceptance.components.restore_drill.reset import (
    DB_MOVED_ASIDE,
    DB_RESTORED_WITH_FLAG,
    DB_UNTOUCHED,
    ResetRun,
    ResetState,
    evaluate_reset,
)
from rke2_acceptance.drills.units import TransientUnit
from selftests.machines.control_plane import CONFIG, FIRST, create_control_plane_files

_MISSING_HASH = "snapshot missing hash but --skip-hash-check=false"
# This restores any snapshot not named `cut`, and creates the member directory as etcdutl does.
_ETCDUTL = f"""#!/bin/sh
printf '2026-11-30T16:20:01Z\\tinfo\\tv3.go:305\\trestoring snapshot\\t{{"path": "x"}}\\n' >&2
printf '2026-11-30T16:20:01Z\\tinfo\\tbbolt\\tdb.go:322\\tOpening db\\n' >&2
case $3 in */cut) echo 'Error: {_MISSING_HASH}' >&2; exit 1;; esac
while [ "$1" != --data-dir ]; do shift; done
mkdir -p "$2/member"
"""


@pytest.fixture
def data(tmp_path, monkeypatch):
    """Return RKE2's data directory with a good, a truncated and a compressed snapshot."""
    data_dir = create_control_plane_files(tmp_path, monkeypatch)
    (data_dir / "server/db/etcd/name").write_text("rke-cp01-00000000")
    directory = data_dir / "server/db/snapshots"
    directory.mkdir()
    for name in ("good", "cut", "good.zip"):
        (directory / name).write_text("content")
    return data_dir


@pytest.fixture
def resetting(data, monkeypatch, capfd):
    """Return a function that runs one reset and returns it as the suite would read it."""
    programs = data.parent / "bin"
    programs.mkdir()
    for name, script in {"etcdutl": _ETCDUTL, "etcd": "#!/bin/sh\nexec sleep 60\n"}.items():
        (programs / name).write_text(script)
        (programs / name).chmod(0o755)
    with socket.create_server(("127.0.0.1", 0)) as free:
        monkeypatch.setattr(balancer, "PORT", free.getsockname()[1])
    keys = set()

    def ctl(*argv, **_):
        if argv[0] == "put":
            keys.add(argv[1])
        return {"kvs": [{"key": base64.b64encode(key.encode()).decode()} for key in keys]}

    monkeypatch.setattr(etcd, "run_etcdctl_json", ctl)
    monkeypatch.setattr(reset, "_stop_etcd_container", lambda: None)
    monkeypatch.setattr(commands, "load_config", lambda _: CONFIG)
    bootstrap.reconcile_bootstrap_key(CONFIG.token)

    def run(*flags):
        capfd.readouterr()
        status = commands.main(["server", *flags])
        lines = tuple(map(parse_log_line, capfd.readouterr().err.splitlines()))
        active, result = ("active", "success") if status == 0 else ("failed", "exit-code")
        unit = TransientUnit("rke2-reset-1", "loaded", active, "exited", result, status)
        return ResetRun(FIRST.name, unit, lines)

    return run


def test_a_restore_has_the_same_effects_as_a_real_one(data, resetting):
    db = data / "server/db"
    path = f"--cluster-reset-restore-path={db}/snapshots/good"
    (db / "reset-flag").touch()  # A restore ignores the flag of an earlier reset.
    run = resetting("--cluster-reset", path)
    assert evaluate_reset(run).state is ResetState.SUCCEEDED
    messages = [line.message for line in run.lines]
    assert {"restoring snapshot", "Opening db"} <= set(messages)
    assert (db / "reset-flag").exists()
    name = (db / "etcd/name").read_text()
    assert re.fullmatch(r"rke-cp01-[0-9a-f]{8}", name)
    assert name != "rke-cp01-00000000"
    assert "force-new-cluster" in (db / "etcd/config").read_text()
    assert list(db.glob("etcd-old-*/name"))
    assert list((data / "server").glob("tls-*/server-ca.crt"))
    bare = resetting("--cluster-reset")
    assert "the reset-flag" in evaluate_reset(bare).reason


def test_a_bare_reset_keeps_the_database(data, resetting):
    run = resetting("--cluster-reset")
    assert evaluate_reset(run).state is ResetState.SUCCEEDED
    assert (data / "server/db/etcd/name").read_text() != "rke-cp01-00000000"
    assert not list((data / "server/db").glob("etcd-old-*"))


@pytest.mark.parametrize(
    ("name", "reason", "database"),
    [
        ("nope", "the snapshot is not at that path", DB_UNTOUCHED),
        ("", "the path is a directory", DB_UNTOUCHED),
        ("good.zip", "a compressed snapshot cannot be restored", DB_UNTOUCHED),
        ("cut", "the snapshot is truncated", DB_MOVED_ASIDE),
    ],
)
def test_a_failed_restore_reports_the_reason(data, resetting, name, reason, database):
    db = data / "server/db"
    run = resetting("--cluster-reset", f"--cluster-reset-restore-path={db}/snapshots/{name}")
    verdict = evaluate_reset(run)
    assert verdict.state is ResetState.FAILED
    assert reason in verdict.reason
    assert database in verdict.reason
    assert (db / "etcd").exists() is (database == DB_UNTOUCHED)
    assert run.lines[-1].message.startswith(
        "Error: starting kubernetes: failed to start cluster: start managed database: "
    )


def test_another_token_fails_after_the_restore(data, resetting):
    path = f"{data}/server/db/snapshots/good"
    run = resetting("--token", "wrong", "--cluster-reset", f"--cluster-reset-restore-path={path}")
    verdict = evaluate_reset(run)
    assert verdict.state is ResetState.FAILED
    assert DB_RESTORED_WITH_FLAG in verdict.reason
    assert (data / "server/db/reset-flag").exists()


def test_a_running_or_joining_server_is_not_reset(resetting, monkeypatch):
    assert "--cluster-reset required" in resetting("--cluster-reset-restore-path=x").lines[-1].text
    with balancer.bind_load_balancer_port():
        assert "still running" in evaluate_reset(resetting("--cluster-reset")).reason
    joining = dataclasses.replace(CONFIG, server="https://10.72.0.20:9345")
    monkeypatch.setattr(commands, "load_config", lambda _: joining)
    assert "this server joins another one" in evaluate_reset(resetting("--cluster-reset")).reason
