"""`backup verify` as an operator runs it, and the secrets that it must never leave behind."""

import json
import resource
import struct
import subprocess
import sys
from pathlib import Path

import jsonschema
import pytest

from rke2_acceptance.cli import backup
from rke2_acceptance.cli.usage import UsageError
from rke2_acceptance.lab.components.etcd.database import PAGE_BYTES, build_meta_page
from rke2_acceptance.records.monitoring.backup import BackupResult
from rke2_acceptance.records.monitoring.result import build_schema
from selftests.components.backup.builder import (
    CANARY,
    PASSWORD,
    build_bootstrap,
    build_snapshot,
    compress,
    overwrite,
)

COMMAND = [Path(sys.executable).with_name("rke2-acceptance"), "backup", "verify"]
SECRETS = (CANARY, PASSWORD.encode(), b"PRIVATE KEY")


@pytest.fixture(autouse=True)
def workstation(tmp_path, monkeypatch):
    """Work in a directory that has only the token, and that gets all temporary files."""
    (tmp_path / "token").write_text(PASSWORD)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.delenv("RKE2_INVENTORY", raising=False)


def pipe_in(content, *options, **settings):
    """Verify the content from standard input, and fail if a secret is printed or written."""
    command = [*COMMAND, "-", "--token-file=token", *options]
    result = subprocess.run(command, input=content, capture_output=True, check=False, **settings)
    # The simulated cluster keeps its own SSH key beside the reports.
    files = [path for path in Path().rglob("*") if path.is_file() and "/.lab-" not in str(path)]
    written = [path.read_bytes() for path in files if path.name != "token"]
    everything = b"".join([result.stdout, result.stderr, *written])
    assert [text for text in (*SECRETS, b"Traceback") if text in everything] == []
    return result.returncode, result.stdout.decode()


@pytest.mark.thorough
def test_json_describes_an_archive_and_follows_its_schema():
    status, output = pipe_in(compress(build_snapshot()), "--format=json")
    result = json.loads(output)
    jsonschema.validate(result, build_schema(BackupResult))
    assert (status, result["status"]) == (0, "PASS")
    assert result["snapshot"]["nodes"] == [{"name": "one", "version": "v1.34.3+rke2r1"}]
    assert list(Path().iterdir()) == [Path("token")]


@pytest.mark.thorough
def test_what_cannot_be_checked_does_not_exit_0():
    status, output = pipe_in(build_snapshot(build_bootstrap(EncryptionConfig=CANARY)))
    assert status == 1
    assert "UNKNOWN  backup.encryption" in output


@pytest.mark.thorough
def test_a_zip_bomb_and_a_cycle_are_refused_with_little_memory_and_disk():
    def set_limits():
        resource.setrlimit(resource.RLIMIT_DATA, (150 * 10**6,) * 2)
        resource.setrlimit(resource.RLIMIT_FSIZE, (2 * 10**6,) * 2)

    pages = 40_000
    bomb = compress(build_meta_page(0, 2, pages).ljust(pages * PAGE_BYTES + 32, b"\0"))
    own_child = struct.pack("<QHHIIIQ", 2, 1, 1, 0, 16, 1, 2)
    cycle = overwrite(build_snapshot(), 2 * PAGE_BYTES, own_child)
    for content, cause in ((bomb, "zip bomb"), (cycle, "page 2 is referenced twice")):
        status, output = pipe_in(content, preexec_fn=set_limits)
        assert status == 1
        assert cause in " ".join(output.split())


@pytest.mark.thorough
def test_a_killed_run_leaves_no_file_and_only_ciphertext(tmp_path):
    with subprocess.Popen([*COMMAND, "-", "--token-file=token"], stdin=subprocess.PIPE) as process:
        # A pipe is small, so most of this has been stored when the write returns.
        process.stdin.write(build_snapshot(min_pages=1000))
        process.stdin.flush()
        descriptors = Path(f"/proc/{process.pid}/fd").iterdir()
        (spool,) = (path for path in descriptors if path.readlink().is_relative_to(tmp_path))
        with spool.open("rb") as file:
            process.kill()
            stored = file.read()
    assert len(stored) > 10**6
    assert CANARY not in stored
    assert bytes(16) not in stored
    assert list(Path().iterdir()) == [Path("token")]


@pytest.mark.thorough
def test_another_clusters_snapshot_fails_and_is_recorded():
    options = ["--lab", "--lab-inventory=single-server", "--reports=reports", "--format=json"]
    status, output = pipe_in(build_snapshot(), *options)
    result = json.loads(output)
    assert (status, [finding["code"] for finding in result["findings"]]) == (1, ["backup.identity"])
    assert result["snapshot"]["losses"] is None
    assert "secrets (1)" in Path(result["report"]).read_text()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("token", "expected `verify`"),
        ("verify missing --token-file=token", "not a readable file"),
        ("verify s3://bucket/name", "Pipe the snapshot in"),
        ("verify token", "with --token-file=PATH"),
        (f"verify token --token-file={PASSWORD}", "not the token itself"),
        (f"verify token --token={PASSWORD}", "Did you mean --token-file"),
        ("verify token --token-file=token --plan", "needs a cluster"),
        ("verify token --token-file=token --format=xml", "`text` or `json`"),
    ],
)
def test_a_wrong_command_line_is_explained(arguments, message):
    with pytest.raises(UsageError, match=message) as caught:
        backup.main(arguments.split())
    assert PASSWORD not in str(caught.value)
