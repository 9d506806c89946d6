"""What health checks and reads of objects have in common: an answer, a refusal, or silence."""

import pytest

from rke2_acceptance.queries.requests import ApiGet
from rke2_acceptance.transport.kube.http_client import MAX_HEALTH_BODY_BYTES
from selftests.transport.hosts import FORBIDDEN, refusing
from selftests.transport.sockets import RawServer, hanging_up_after, reset, silent
from selftests.transport.stand import VIP, answering, saying, turned_away, unanswered

OK = b"HTTP/1.1 200 OK\r\n"
HALF = OK + b"Content-Length: 9\r\n\r\n{"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"


@pytest.fixture(params=["check", "get"])
def get(kube, request):
    return getattr(kube, request.param)


@pytest.mark.parametrize("status", [200, 401, 403, 500, 503])
def test_any_status_of_a_health_check_is_an_answer(kube, status):
    api = kube.serve(answering(b"ok", status))
    answer, (asked,) = kube.check(), api.asked
    assert (answer.status, answer.body) == (status, b"ok")
    assert asked.head.startswith(b"GET /readyz HTTP/1.1\r\nHost: 10.72.0.20:6443\r\n")


def test_every_framing_of_a_body(kube, get):
    for said in (
        CHUNKED + b"1\r\no\r\n1;x=y\r\nk\r\n0\r\n\r\n",
        OK + b"Connection: close\r\n\r\nok",
        OK + b"content-length: 2\r\nX-Long: " + b"x" * 8000 + b"\r\n\r\nok",
    ):
        kube.serve(saying(said))
        assert get().body == b"ok"


def test_what_is_no_complete_http_answer_is_a_refusal(kube, get):
    cut = [b"", HALF, CHUNKED + b"ff\r\nok"]
    other = [b"SSH-2.0-OpenSSH_9.2\r\n\r\n", b"HTTP/1.1 banana\r\n\r\n", b"\xff" * 4096]
    for said in (*cut, *other, OK + b"X: " + b"x" * 70000 + b"\r\n\r\n"):
        api = kube.serve(saying(said))
        word = "closed before an answer was complete" if said in cut else "not an HTTP answer"
        turned_away(get(), word, "10.72.0.20:6443: ", "GET /", "asked from wetopi-ops01")
        assert len(api.asked) == 1


def test_an_endless_body_is_not_judged(kube):
    kube.serve(answering(b"x" * (MAX_HEALTH_BODY_BYTES + 1)))
    unanswered(kube.check(limit=20), f"a body of more than {MAX_HEALTH_BODY_BYTES} bytes")


def test_forwarding_that_is_forbidden_is_silence(site, get):
    site.bastion.forwards[VIP, 6443] = FORBIDDEN
    unanswered(get(), "refuses the connection to 10.72.0.20 port 6443")


def test_connections_that_the_bastion_cannot_make_are_refusals_each_with_its_reason(kube):
    reasons = ["Connection refused", "No route to host", "Connection timed out"]
    reasons += [f"reason {n}." for n in range(20)]
    asked = {ApiGet(f"10.72.0.{n}", "/readyz", 5): why for n, why in enumerate(reasons, 100)}
    kube.site.bastion.forwards |= {(e.address, 6443): refusing(why) for e, why in asked.items()}
    for request, answer in kube.client().send(list(asked)).items():
        turned_away(answer, asked[request])


def test_what_speaks_no_tls_is_a_refusal(kube, get):
    for behaviour in (*map(hanging_up_after, (b"HTTP/1.1 400 Bad Request\r\n\r\n", b"")), reset):
        kube.lead_to(RawServer([behaviour]))
        turned_away(get())


def test_silence_at_every_stage_ends_within_the_limit(kube, get):
    client = kube.client()
    kube.site.bastion.forwards[VIP, 6443] = None
    unanswered(get(client=client, limit=0.3))
    kube.lead_to(RawServer([silent]))
    unanswered(get(client=client, limit=0.31))
    kube.serve(lambda asked: asked.say(HALF))
    unanswered(get(client=client, limit=0.32), "no answer within 0.32 s (GET /")
    assert client.bastion.connections == 1


def test_a_bastion_lost_in_mid_answer_is_silence(kube, get):
    async def cut(asked):
        await asked.say(HALF)
        for connection in kube.site.bastion.connections:
            connection.abort()

    api = kube.serve(cut)
    unanswered(get(), "the connection was lost")
    assert len(api.asked) == 1


def test_proxies_of_the_environment_play_no_part(kube, get, monkeypatch):
    proxy = kube.lead_to(RawServer([silent]))
    kube.serve(answering())
    monkeypatch.delenv("NO_PROXY", raising=False)
    for url in (f"http://127.0.0.1:{proxy.port}", "socks5://nowhere:1", "banana", "http://[::1"):
        for name in ("HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "ALL_PROXY", "all_proxy"):
            monkeypatch.setenv(name, url)
        assert get().status == kube.execute().status == 200
    assert proxy.accepted == 0
