"""Programs in containers: both streams, the exit code, and what is none."""

import asyncio
import json
import time
from urllib.parse import parse_qsl, urlsplit

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.queries.requests import (
    ConnectionRejected,
    ExecResult,
    HttpResponse,
    KubeExec,
    KubeGet,
    NoResponse,
)
from rke2_acceptance.transport.errors import TransportError
from rke2_acceptance.transport.kube.websocket_exec import ExecOutputBuffer
from selftests.transport.stand import (
    ETCD,
    SUCCESS,
    answering,
    exit_code,
    saying,
    silent,
    unanswered,
)


def running(*frames, status=SUCCESS, protocol="v5.channel.k8s.io"):
    """A program that says this and ends so."""

    async def handler(asked):
        await asked.upgrade(protocol)
        for frame in frames:
            await asked.frame(frame)
        await asked.status(status)
        await asked.goodbye()
        asked.writer.close()

    return handler


def test_a_program_and_how_it_was_asked_for(kube):
    api = kube.serve(running(b"\x01out", b"\x02err", b"\x01\xff\xfe", b"\xff\x01", b"\x00", b""))
    answer = kube.execute("sh", "-c", "echo 'a b' & 100%")
    assert (answer.rc, answer.stdout, answer.stderr, answer.cut) == (0, b"out\xff\xfe", b"err", 0)
    (asked,) = api.asked
    url = urlsplit(asked.line.removeprefix("GET "))
    assert url.path == "/api/v1/namespaces/kube-system/pods/etcd-rke-cp01/exec"
    assert parse_qsl(url.query) == [
        ("command", "sh"),
        ("command", "-c"),
        ("command", "echo 'a b' & 100%"),
        ("container", "etcd"),
        ("stdout", "true"),
        ("stderr", "true"),
    ]
    assert b"Sec-WebSocket-Protocol: v5.channel.k8s.io,v4.channel.k8s.io" in asked.head
    assert b"Origin:" not in asked.head


@pytest.mark.parametrize("code", [1, 3, 126, 127, 137, 255])
def test_an_exit_code_is_an_answer(kube, code):
    kube.serve(running(b"\x02no", status=exit_code(str(code)), protocol="v4.channel.k8s.io"))
    answer = kube.execute()
    assert (answer.rc, answer.stderr) == (code, b"no")


def test_four_megabytes_of_stderr_beside_an_answer(kube):
    kube.serve(running(*[b"\x02" + b"e" * 65536] * 64, b"\x01fine"))
    answer = kube.execute(limit=20)
    assert (answer.stdout, len(answer.stderr)) == (b"fine", 64 * 65536)


def test_what_is_beyond_the_cap_is_counted(kube):
    kube.serve(running(*[b"\x01" + b"o" * 1000] * 20, b"\x02" + b"e" * 1000))
    answer = kube.execute(client=kube.client(read_cap_bytes=5500))
    assert (len(answer.stdout), answer.stderr, answer.cut) == (5500, b"", 15500)


@pytest.mark.parametrize(
    "status",
    [
        {"status": "Failure", "reason": "InternalError", "message": "not found", "code": 500},
        {"status": "Failure", "message": "error dialing backend"},
    ],
)
def test_a_program_that_did_not_start_is_the_apis_refusal(kube, status):
    kube.serve(running(status=status))
    answer = kube.execute()
    assert answer.status == 500
    assert json.loads(answer.body) == status


@pytest.mark.parametrize("answered", [302, 307, 400, 401, 403, 404, 500])
def test_a_refusal_before_it_begins_is_an_answer(kube, answered):
    extra = "Location: https://10.72.0.20:6443/elsewhere\r\n"
    api = kube.serve(answering(b'{"message": "no"}', answered, extra))
    answer = kube.execute()
    assert answer.status == answered
    assert answer.body in (b"", b'{"message": "no"}')
    assert len(api.asked) == 1


@pytest.mark.parametrize(
    "said",
    [b"\x82\x04\x01all\x88\x02\x03\xe8", b"\x82\x02\x01a", b"\x82\x7e\xff\xff\x01a", b"\xff" * 100],
    ids=["closed", "vanished", "cut", "garbage"],
)
def test_a_lost_status_is_no_exit_code(kube, said):
    async def handler(asked):
        await asked.upgrade()
        await saying(said)(asked)

    api = kube.serve(handler)
    what = "exec kube-system/etcd-rke-cp01 -c etcd -- etcdctl"
    unanswered(kube.execute(), "how the program ended was not reported", what)
    assert len(api.asked) == 1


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
def test_a_status_in_other_words_is_no_exit_code(kube, status):
    kube.serve(running(status=status))
    unanswered(kube.execute(), "exit status makes no sense")


@given(st.binary(max_size=200))
def test_no_status_is_ever_more_than_it_says(status):
    found = ExecOutputBuffer(1000)
    found.add_message(b"\x03" + status)
    try:
        rc = found.rc
    except TransportError:
        return
    assert rc is None or b'"Success"' in status or b"NonZeroExitCode" in status


@pytest.mark.parametrize(
    "handler",
    [
        saying(b""),
        saying(b"SSH-2.0\r\n\r\n"),
        saying(b"HTTP/1.1 101 X\r\n\r\n"),
        answering(b"{}", 200),
        running(protocol="v9.channel.k8s.io"),
    ],
    ids=["closed", "ssh", "no websocket", "ok", "other protocol"],
)
def test_what_speaks_no_exec_is_never_a_program(kube, handler):
    kube.serve(handler)
    assert isinstance(kube.execute(limit=2), ConnectionRejected | HttpResponse | NoResponse)


def test_a_status_in_pieces_and_pings_between(kube):
    async def handler(asked):
        await asked.upgrade()
        await asked.frame(b"?", opcode=9)
        await asked.frame(b"\x03" + b'{"status":', final=False)
        await asked.frame(b"?", opcode=9)
        await asked.frame(b'"Success"}', opcode=0)
        await asked.goodbye()

    kube.serve(handler)
    answer = kube.execute()
    assert isinstance(answer, ExecResult)


def test_a_server_that_never_closes_after_the_status(kube, monkeypatch):
    async def handler(asked):
        await asked.upgrade()
        await asked.status(SUCCESS)
        await silent(asked)

    monkeypatch.setattr("rke2_acceptance.transport.kube.websocket_exec._CLOSE_TIMEOUT_SECONDS", 0.2)
    kube.serve(handler)
    answer = kube.execute(limit=30)
    assert isinstance(answer, ExecResult)
    assert answer.seconds < 5


def test_silence_and_floods_end_within_the_limit(kube):
    async def hang(asked):
        await asked.upgrade()
        await asked.frame(b"\x01half")
        await silent(asked)

    async def flood(asked):
        await asked.upgrade()
        while True:
            await asked.frame(b"\x01" + b"x" * 60000)

    async def endless_frame(asked):
        await asked.upgrade()
        await asked.say(b"\x82\x7f" + (1 << 40).to_bytes(8, "big"))
        while True:
            await asked.say(b"x" * 60000)

    client = kube.client(read_cap_bytes=200_000)
    for limit, handler, word in (
        (0.3, silent, "within 0.3 s"),
        (0.31, hang, "did not end within 0.31 s (4 bytes on stdout, 0 on stderr so far"),
        (0.32, flood, "did not end within 0.32 s (200000 bytes on stdout"),
        (5, endless_frame, "longer than the read cap"),
    ):
        kube.serve(handler)
        started = time.monotonic()
        unanswered(kube.execute(limit=limit, client=client), word)
        assert time.monotonic() - started < 2


def test_it_takes_over_a_kept_connection(kube):
    async def both(asked):
        await (running() if "/exec" in asked.line else answering())(asked)

    api = kube.serve(both)
    client = kube.client()
    for number in range(3):
        assert isinstance(kube.get(f"/api/v1/nodes/{number}", client=client), HttpResponse)
        assert isinstance(kube.execute(str(number), client=client), ExecResult)
    assert api.accepted == 3


def test_programs_and_objects_share_the_places(kube):
    async def both(asked):
        await asyncio.sleep(0.02)
        await (running() if "/exec" in asked.line else answering())(asked)

    api = kube.serve(both)
    client = kube.client(parallel_commands=3)
    gets = [KubeGet(f"/api/v1/nodes/{number}", 5) for number in range(10)]
    programs = [KubeExec(*ETCD, (str(number),), 5) for number in range(10)]
    answers = client.send([*gets, *programs])
    assert {type(answer) for answer in answers.values()} == {HttpResponse, ExecResult}
    assert api.most <= 3
