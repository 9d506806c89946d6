"""Tests of commands in containers: output streams, exit codes and missing statuses."""

import asyncio
import json
from urllib.parse import parse_qsl, urlsplit

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.requests import (
    ConnectionRejected,
    ExecResult,
    HttpResponse,
    KubeExec,
    KubeGet,
    NoResponse,
)
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.kube.websocket_exec import ExecOutputBuffer
from selftests.cluster.transport.kube_api import (
    ETCD,
    SUCCESS,
    assert_no_response,
    exit_code,
    responding_with,
    saying,
    silent,
)


def running(*frames, status=SUCCESS, protocol="v5.channel.k8s.io"):
    """Return a handler that sends these frames and then the status."""

    async def handler(received):
        await received.upgrade(protocol)
        for frame in frames:
            await received.frame(frame)
        await received.status(status)
        await received.send_close()
        received.writer.close()

    return handler


def test_exec_sends_the_command_and_returns_its_output(kube):
    api = kube.serve(running(b"\x01out", b"\x02err", b"\x01\xff\xfe", b"\xff\x01", b"\x00", b""))
    result = kube.execute("sh", "-c", "echo 'a b' & 100%")
    assert (result.rc, result.stdout, result.stderr, result.cut) == (0, b"out\xff\xfe", b"err", 0)
    (received,) = api.requests
    url = urlsplit(received.line.removeprefix("GET "))
    assert url.path == "/api/v1/namespaces/kube-system/pods/etcd-rke-cp01/exec"
    assert parse_qsl(url.query) == [
        ("command", "sh"),
        ("command", "-c"),
        ("command", "echo 'a b' & 100%"),
        ("container", "etcd"),
        ("stdout", "true"),
        ("stderr", "true"),
    ]
    assert b"Sec-WebSocket-Protocol: v5.channel.k8s.io,v4.channel.k8s.io" in received.head
    assert b"Origin:" not in received.head


@pytest.mark.parametrize("code", [1, 3, 126, 127, 137, 255])
def test_a_nonzero_exit_code_is_a_result(kube, code):
    kube.serve(running(b"\x02no", status=exit_code(str(code)), protocol="v4.channel.k8s.io"))
    result = kube.execute()
    assert (result.rc, result.stderr) == (code, b"no")


def test_large_stderr_does_not_affect_stdout(kube):
    kube.serve(running(*[b"\x02" + b"e" * 65536] * 64, b"\x01fine"))
    result = kube.execute(limit=20)
    assert (result.stdout, len(result.stderr)) == (b"fine", 64 * 65536)


def test_output_beyond_the_cap_is_counted(kube):
    kube.serve(running(*[b"\x01" + b"o" * 1000] * 20, b"\x02" + b"e" * 1000))
    result = kube.execute(client=kube.client(read_cap_bytes=5500))
    assert (len(result.stdout), result.stderr, result.cut) == (5500, b"", 15500)


@pytest.mark.parametrize(
    "status",
    [
        {"status": "Failure", "reason": "InternalError", "message": "not found", "code": 500},
        {"status": "Failure", "message": "error dialing backend"},
    ],
)
def test_a_command_that_did_not_start_is_an_http_error(kube, status):
    kube.serve(running(status=status))
    result = kube.execute()
    assert result.status == 500
    assert json.loads(result.body) == status


@pytest.mark.parametrize("http_status", [302, 307, 400, 401, 403, 404, 500])
def test_a_rejected_upgrade_is_an_http_response(kube, http_status):
    extra = "Location: https://10.72.0.20:6443/elsewhere\r\n"
    api = kube.serve(responding_with(b'{"message": "no"}', http_status, extra))
    result = kube.execute()
    assert result.status == http_status
    assert result.body in (b"", b'{"message": "no"}')
    assert len(api.requests) == 1


@pytest.mark.parametrize(
    "raw_bytes",
    [b"\x82\x04\x01all\x88\x02\x03\xe8", b"\x82\x02\x01a", b"\x82\x7e\xff\xff\x01a", b"\xff" * 100],
    ids=["closed", "vanished", "cut", "garbage"],
)
def test_a_missing_status_is_not_an_exit_code(kube, raw_bytes):
    async def handler(received):
        await received.upgrade()
        await saying(raw_bytes)(received)

    api = kube.serve(handler)
    description = "exec kube-system/etcd-rke-cp01 -c etcd -- etcdctl"
    assert_no_response(kube.execute(), "the command's exit status was not reported", description)
    assert len(api.requests) == 1


@pytest.mark.parametrize(
    "status",
    [
        None,
        [],
        {},
        "x",
        *map(exit_code, ("x", "0", "-1", None)),
        {"status": "Failure", "reason": "NonZeroExitCode"},
    ],
)
def test_a_malformed_status_is_not_an_exit_code(kube, status):
    kube.serve(running(status=status))
    assert_no_response(kube.execute(), "exit status cannot be parsed")


@pytest.mark.thorough
@given(st.binary(max_size=200))
def test_arbitrary_bytes_never_become_an_exit_code(status):
    buffer = ExecOutputBuffer(1000)
    buffer.add_message(b"\x03" + status)
    try:
        rc = buffer.rc
    except TransportError:
        return
    assert rc is None or b'"Success"' in status or b"NonZeroExitCode" in status


@pytest.mark.parametrize(
    "handler",
    [
        saying(b""),
        saying(b"SSH-2.0\r\n\r\n"),
        saying(b"HTTP/1.1 101 X\r\n\r\n"),
        responding_with(b"{}", 200),
        running(protocol="v9.channel.k8s.io"),
    ],
    ids=["closed", "ssh", "no websocket", "ok", "other protocol"],
)
def test_a_server_without_exec_never_gives_an_exec_result(kube, handler):
    kube.serve(handler)
    assert isinstance(kube.execute(limit=2), ConnectionRejected | HttpResponse | NoResponse)


def test_a_fragmented_status_with_pings_is_reassembled(kube):
    async def handler(received):
        await received.upgrade()
        await received.frame(b"?", opcode=9)
        await received.frame(b"\x03" + b'{"status":', final=False)
        await received.frame(b"?", opcode=9)
        await received.frame(b'"Success"}', opcode=0)
        await received.send_close()

    kube.serve(handler)
    result = kube.execute()
    assert isinstance(result, ExecResult)


def test_a_server_that_never_closes_after_the_status(kube, monkeypatch):
    async def handler(received):
        await received.upgrade()
        await received.status(SUCCESS)
        await silent(received)

    monkeypatch.setattr(
        "rke2_acceptance.cluster.transport.kube.websocket_exec._CLOSE_TIMEOUT_SECONDS", 0.2
    )
    kube.serve(handler)
    # The request's own timeout is out of reach, so only the close timeout can end it.
    assert isinstance(kube.execute(limit=3600), ExecResult)


@pytest.mark.thorough
def test_hangs_and_endless_output_time_out(kube):
    async def hang(received):
        await received.upgrade()
        await received.frame(b"\x01half")
        await silent(received)

    async def flood(received):
        await received.upgrade()
        while True:
            await received.frame(b"\x01" + b"x" * 60000)

    async def endless_frame(received):
        await received.upgrade()
        await received.write(b"\x82\x7f" + (1 << 40).to_bytes(8, "big"))
        while True:
            await received.write(b"x" * 60000)

    client = kube.connected_client(read_cap_bytes=200_000)
    for limit, handler, message in (
        (1.5, silent, "within 1.5 s"),
        (1.6, hang, "timed out after 1.6 s (4 bytes on stdout, 0 on stderr so far"),
        (1.7, flood, "timed out after 1.7 s (200000 bytes on stdout"),
        (30, endless_frame, "longer than the read cap"),
    ):
        kube.serve(handler)
        assert_no_response(kube.execute(limit=limit, client=client), message)


def test_exec_reuses_a_pooled_connection(kube):
    async def both(received):
        await (running() if "/exec" in received.line else responding_with())(received)

    api = kube.serve(both)
    client = kube.client()
    for number in range(3):
        assert isinstance(kube.get(f"/api/v1/nodes/{number}", client=client), HttpResponse)
        assert isinstance(kube.execute(str(number), client=client), ExecResult)
    assert api.accepted == 3


@pytest.mark.thorough
def test_execs_and_reads_share_the_concurrency_limit(kube):
    async def both(received):
        await asyncio.sleep(0.02)
        await (running() if "/exec" in received.line else responding_with())(received)

    api = kube.serve(both)
    client = kube.client(parallel_commands=3)
    gets = [KubeGet(f"/api/v1/nodes/{number}", 5) for number in range(10)]
    programs = [KubeExec(*ETCD, (str(number),), 5) for number in range(10)]
    results = client.send([*gets, *programs])
    assert {type(result) for result in results.values()} == {HttpResponse, ExecResult}
    assert api.peak <= 3
