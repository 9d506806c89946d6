import hashlib
import stat
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.requests import (
    ApiGet,
    CommandResult,
    ConnectionRejected,
    HostCommand,
    HttpResponse,
    NoResponse,
)
from rke2_acceptance.records.applylog import evidence
from rke2_acceptance.records.applylog.redaction.redact import (
    REDACTED_MARKER,
    TRUNCATION_MARGIN,
    Redactor,
)

AT = datetime(2026, 11, 30, 3, 4, 5, tzinfo=UTC)
READYZ = ApiGet("10.72.0.20", "/readyz", 5)


def build_result(stdout=b"", stderr=b"", **more):
    request = HostCommand(
        "rke-cp01", more.pop("command", "ip addr"), 15, secret=more.pop("secret", False)
    )
    return CommandResult(request, more.pop("rc", 0), stdout, stderr, AT, 0.12345, **more)


def build_entry(result, cap=4096, folder=None):
    (item,) = evidence.build_evidence([result], cap, folder=folder)
    return dict(item)


def test_command_result():
    assert build_entry(build_result(b"out\n", b"err\n", rc=3)) == {
        "host": "rke-cp01",
        "command": "ip addr",
        "rc": 3,
        "stdout": "out\n",
        "stderr": "err\n",
        "seconds": 0.123,
        "at": "2026-11-30T03:04:05.000Z",
    }


def test_api_results():
    assert build_entry(HttpResponse(READYZ, 200, b"ok", AT, 0.03)) == {
        "host": "10.72.0.20",
        "request": "GET /readyz",
        "status": 200,
        "body": "ok",
        "seconds": 0.03,
        "at": "2026-11-30T03:04:05.000Z",
    }
    refused = build_entry(ConnectionRejected(READYZ, "Connection refused", AT, 0.03))
    assert refused["refused"] == "Connection refused"
    assert refused["status"] is None


@pytest.mark.thorough
def test_missing_response_has_a_reason():
    request = HostCommand("rke-cp01", "true", 15)
    unanswered = build_entry(
        NoResponse(request, "no answer; password=hunter2hunter2 \x1b[0m", AT, 15)
    )

    assert unanswered["rc"] is None
    assert unanswered["unanswered"] == f"no answer; password={REDACTED_MARKER} \\x1b[0m"


def test_secret_results_are_never_evidence():
    logged = build_entry(build_result(b"-----BEGIN", b"also secret", secret=True))

    assert logged["stdout"] == "[not kept: key material, 10 bytes]"
    assert logged["stderr"] == "[not kept: key material, 11 bytes]"


def test_undecodable_and_invisible_bytes_are_spelled_out():
    logged = build_entry(build_result(b"\xff\xfe\x1b[31m\xe2\x80\xae\x00\n"))

    assert logged["stdout"] == "\\xff\\xfe\\x1b[31m\\u202e\\x00\n"


def test_commands_and_streams_are_redacted():
    logged = build_entry(
        build_result(b"token: abcdefgh\n", b"passwd=x\n", command="tool --password abcdefgh")
    )

    assert logged["stdout"] == f"token: {REDACTED_MARKER}\n"
    assert logged["stderr"] == f"passwd={REDACTED_MARKER}\n"
    assert logged["command"] == f"tool --password {REDACTED_MARKER}"


def test_requested_secret_is_hidden_even_if_its_kind_is_cut_off():
    text = b'{"apiVersion":"v1","data":{"url":"aHR0cHM6Ly94"},"ki'

    logged = build_entry(build_result(text, command="kubectl -n argocd get secret repo -o json"))
    assert "aHR0c" not in logged["stdout"]
    assert '"url"' in logged["stdout"]


def test_long_stream_is_truncated_and_saved_to_a_file(tmp_path):
    (tmp_path / "lab").mkdir(mode=0o700)
    text = b"".join(b"row %d\n" % number for number in range(5000))

    logged = build_entry(build_result(text), folder=tmp_path / "lab")

    digest = hashlib.sha256(text).hexdigest()
    file = tmp_path / "lab" / "evidence" / f"{digest}.txt"
    assert logged["cut"] == [
        {
            "stream": "stdout",
            "bytes": len(text),
            "sha256": digest,
            "file": f"evidence/{digest}.txt",
        }
    ]
    assert logged["stdout"].endswith(
        f"\n… {len(text) - 4096:,} bytes more; SHA-256 {digest}; kept in evidence/{digest}.txt"
    )
    assert file.read_bytes() == text
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert stat.S_IMODE(file.parent.stat().st_mode) == 0o700


def test_saved_stream_is_redacted_too(tmp_path):
    build_entry(build_result(b"password=hunter2hunter2\n" * 1000), folder=tmp_path)

    (file,) = (tmp_path / "evidence").iterdir()
    assert b"hunter2" not in file.read_bytes()


def test_failure_to_save_a_stream_is_only_noted(tmp_path):
    (tmp_path / "evidence").write_text("not a folder")

    logged = build_entry(build_result(b"x" * 10_000), folder=tmp_path)

    assert "could not be kept" in logged["stdout"]
    assert logged["cut"][0]["file"] is None


def test_all_streams_of_a_gate_share_one_cap():
    results = [build_result(b"x" * 10_000) for _ in range(40)]

    logged = evidence.build_evidence(results, 4096)

    total = sum(len(str(item["stdout"])) for item in logged)
    assert total < evidence.GATE_LIMIT_FACTOR * 4096 + 40 * 1300


def test_unread_bytes_are_counted():
    assert build_entry(build_result(b"x", cut=1_000_000))["unread"] == 1_000_000


@given(st.binary(max_size=3000), st.integers(1, 64))
def test_truncation_never_splits_a_character(raw, cap):
    logged = build_entry(build_result(raw * 3), cap)
    full_text = build_entry(build_result(raw * 3), 100_000)["stdout"]

    prefix, _, _ = logged["stdout"].partition("\n… ")
    assert full_text.startswith(prefix)


def test_secret_that_spans_a_truncation_is_in_neither_part(tmp_path):
    """The cut is either at the log's size limit or where reading the output stopped."""
    redactor = Redactor()
    redactor.add_secret(secret := "Pl4nt0123456789abcdef0123")
    for before in range(1024 - len(secret), 1024):
        raw = b"x" * before + secret.encode() + b"y" * 99
        (item,) = evidence.build_evidence(
            [build_result(raw)], 1024, folder=tmp_path, redactor=redactor
        )
        (saved_file,) = (tmp_path / "evidence").iterdir()
        for text in (str(item["stdout"]), saved_file.read_text()):
            assert not any(secret[at : at + 8] in text for at in range(len(secret) - 8))
        saved_file.unlink()
    for size in range(8, len(secret)):
        result = build_result(b"it said " + secret[:size].encode(), cut=size)
        (item,) = evidence.build_evidence([result], 1024, redactor=redactor)
        assert item["stdout"] == f"it said {REDACTED_MARKER}"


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
    results = [build_result(b"%d" % number + raw) for number in range(8)]

    entries = evidence.build_evidence(results, 4096, folder=tmp_path / "lab", redactor=redactor)

    assert max(lengths) < 30_000
    assert sum(lengths) < 200_000
    for logged in entries:
        assert logged["cut"][0]["original_bytes"] == len(raw) + 1
        assert f"this is only the beginning of {len(raw) + 1:,} bytes" in logged["stdout"]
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
    logged = evidence.build_evidence(
        [build_result(text.encode())], 1024, folder=tmp_path / "lab", max_redacted_length=2000
    )
    assert "Zq7" not in str(logged) + "".join(path.read_text() for path in tmp_path.rglob("*.txt"))
