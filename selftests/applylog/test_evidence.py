import hashlib
import stat
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.applylog import evidence
from rke2_acceptance.applylog.redaction.redact import REDACTED_MARKER, TRUNCATION_MARGIN, Redactor
from rke2_acceptance.queries.requests import (
    ApiGet,
    CommandResult,
    ConnectionRejected,
    HostCommand,
    HttpResponse,
    NoResponse,
)

AT = datetime(2026, 11, 30, 3, 4, 5, tzinfo=UTC)
READYZ = ApiGet("10.72.0.20", "/readyz", 5)


def output(stdout=b"", stderr=b"", **more):
    request = HostCommand(
        "rke-cp01", more.pop("command", "ip addr"), 15, secret=more.pop("secret", False)
    )
    return CommandResult(request, more.pop("rc", 0), stdout, stderr, AT, 0.12345, **more)


def entry(answer, cap=4096, folder=None):
    (found,) = evidence.build_evidence([answer], cap, folder=folder)
    return dict(found)


def test_a_commands_answer():
    assert entry(output(b"out\n", b"err\n", rc=3)) == {
        "host": "rke-cp01",
        "command": "ip addr",
        "rc": 3,
        "stdout": "out\n",
        "stderr": "err\n",
        "seconds": 0.123,
        "at": "2026-11-30T03:04:05.000Z",
    }


def test_answers_of_the_api():
    assert entry(HttpResponse(READYZ, 200, b"ok", AT, 0.03)) == {
        "host": "10.72.0.20",
        "request": "GET /readyz",
        "status": 200,
        "body": "ok",
        "seconds": 0.03,
        "at": "2026-11-30T03:04:05.000Z",
    }
    refused = entry(ConnectionRejected(READYZ, "Connection refused", AT, 0.03))
    assert refused["refused"] == "Connection refused"
    assert refused["status"] is None


def test_what_was_not_answered_says_why():
    request = HostCommand("rke-cp01", "true", 15)
    silent = entry(NoResponse(request, "no answer; password=hunter2hunter2 \x1b[0m", AT, 15))

    assert silent["rc"] is None
    assert silent["unanswered"] == f"no answer; password={REDACTED_MARKER} \\x1b[0m"


def test_secret_answers_are_never_evidence():
    kept = entry(output(b"-----BEGIN", b"also secret", secret=True))

    assert kept["stdout"] == "[not kept: key material, 10 bytes]"
    assert kept["stderr"] == "[not kept: key material, 11 bytes]"


def test_undecodable_and_invisible_bytes_are_spelled_out():
    kept = entry(output(b"\xff\xfe\x1b[31m\xe2\x80\xae\x00\n"))

    assert kept["stdout"] == "\\xff\\xfe\\x1b[31m\\u202e\\x00\n"


def test_commands_and_streams_are_redacted():
    kept = entry(output(b"token: abcdefgh\n", b"passwd=x\n", command="tool --password abcdefgh"))

    assert kept["stdout"] == f"token: {REDACTED_MARKER}\n"
    assert kept["stderr"] == f"passwd={REDACTED_MARKER}\n"
    assert kept["command"] == f"tool --password {REDACTED_MARKER}"


def test_a_secret_asked_for_by_name_is_hidden_though_its_kind_was_cut_off():
    text = b'{"apiVersion":"v1","data":{"url":"aHR0cHM6Ly94"},"ki'

    kept = entry(output(text, command="kubectl -n argocd get secret repo -o json"))
    assert "aHR0c" not in kept["stdout"]
    assert '"url"' in kept["stdout"]


def test_a_long_stream_is_cut_and_kept_beside_the_log(tmp_path):
    (tmp_path / "lab").mkdir(mode=0o700)
    text = b"".join(b"row %d\n" % number for number in range(5000))

    kept = entry(output(text), folder=tmp_path / "lab")

    digest = hashlib.sha256(text).hexdigest()
    file = tmp_path / "lab" / "evidence" / f"{digest}.txt"
    assert kept["cut"] == [
        {
            "stream": "stdout",
            "bytes": len(text),
            "sha256": digest,
            "file": f"evidence/{digest}.txt",
        }
    ]
    assert kept["stdout"].endswith(
        f"\n… {len(text) - 4096:,} bytes more; SHA-256 {digest}; kept in evidence/{digest}.txt"
    )
    assert file.read_bytes() == text
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert stat.S_IMODE(file.parent.stat().st_mode) == 0o700


def test_a_side_file_is_redacted_too(tmp_path):
    entry(output(b"password=hunter2hunter2\n" * 1000), folder=tmp_path)

    (file,) = (tmp_path / "evidence").iterdir()
    assert b"hunter2" not in file.read_bytes()


def test_no_room_for_a_side_file_is_said_and_no_reason_to_fail(tmp_path):
    (tmp_path / "evidence").write_text("not a folder")

    kept = entry(output(b"x" * 10_000), folder=tmp_path)

    assert "could not be kept" in kept["stdout"]
    assert kept["cut"][0]["file"] is None


def test_all_streams_of_a_gate_share_one_cap():
    answers = [output(b"x" * 10_000) for _ in range(40)]

    kept = evidence.build_evidence(answers, 4096)

    total = sum(len(str(each["stdout"])) for each in kept)
    assert total < evidence.GATE_LIMIT_FACTOR * 4096 + 40 * 1300


def test_what_was_never_read_is_counted():
    assert entry(output(b"x", cut=1_000_000))["unread"] == 1_000_000


@given(st.binary(max_size=3000), st.integers(1, 64))
def test_a_cut_keeps_characters_whole(raw, cap):
    kept = entry(output(raw * 3), cap)
    whole = entry(output(raw * 3), 100_000)["stdout"]

    shown, _, _ = kept["stdout"].partition("\n… ")
    assert whole.startswith(shown)


def test_a_secret_across_the_border_of_a_cut_stays_in_neither_part(tmp_path):
    """Where the log's part ends, and where reading ended."""
    redactor = Redactor()
    redactor.add_secret(secret := "Pl4nt0123456789abcdef0123")
    for before in range(1024 - len(secret), 1024):
        raw = b"x" * before + secret.encode() + b"y" * 99
        (found,) = evidence.build_evidence([output(raw)], 1024, folder=tmp_path, redactor=redactor)
        (side,) = (tmp_path / "evidence").iterdir()
        for text in (str(found["stdout"]), side.read_text()):
            assert not any(secret[at : at + 8] in text for at in range(len(secret) - 8))
        side.unlink()
    for size in range(8, len(secret)):
        answer = output(b"it said " + secret[:size].encode(), cut=size)
        (found,) = evidence.build_evidence([answer], 1024, redactor=redactor)
        assert found["stdout"] == f"it said {REDACTED_MARKER}"


@pytest.mark.parametrize("unit", [b"level=info msg=Reconciling\n", b"\xff\x00\xfe"])
def test_only_a_bounded_part_of_large_streams_is_redacted_and_kept(tmp_path, monkeypatch, unit):
    monkeypatch.setattr(evidence, "MAX_FILE_BYTES", 20_000)
    redactor, lengths = Redactor(), []
    redact = redactor.redact_text
    monkeypatch.setattr(
        redactor, "redact_text", lambda text: lengths.append(len(text)) or redact(text)
    )
    (tmp_path / "lab").mkdir(mode=0o700)
    raw = unit * (4_000_000 // len(unit))
    answers = [output(b"%d" % number + raw) for number in range(8)]

    entries = evidence.build_evidence(answers, 4096, folder=tmp_path / "lab", redactor=redactor)

    assert max(lengths) < 30_000
    assert sum(lengths) < 200_000
    for kept in entries:
        assert kept["cut"][0]["original_bytes"] == len(raw) + 1
        assert f"this is only the beginning of {len(raw) + 1:,} bytes" in kept["stdout"]
    assert sum(path.stat().st_size for path in tmp_path.rglob("*.txt")) < 200_000


@pytest.mark.parametrize(
    "secret",
    [
        "data:\n  url: Zq7secretvalue\n{filler}kind: Secret\n",
        '{{"value": "Zq7secretvalue", "name": "DB_PASSWORD"}}\n{filler}',
        "sent ghp_Zq7aaaaaaaaaaaaaaaaaaaaaaaaaaaaa\n{filler}",
    ],
)
@pytest.mark.parametrize(
    "offset", [100, 1990, 2000 + TRUNCATION_MARGIN - 28, 2000 + TRUNCATION_MARGIN - 15]
)
def test_dropping_the_rest_of_a_stream_uncovers_no_secret(tmp_path, secret, offset):
    (tmp_path / "lab").mkdir(mode=0o700)
    text = "." * offset + "\n" + secret.format(filler="a b\n" * 20_000)
    kept = evidence.build_evidence(
        [output(text.encode())], 1024, folder=tmp_path / "lab", max_redacted_length=2000
    )
    assert "Zq7" not in str(kept) + "".join(e.read_text() for e in tmp_path.rglob("*.txt"))
