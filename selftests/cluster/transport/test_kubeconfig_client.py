"""Tests of the client that has only a kubeconfig: what it sends, and how it reports failures."""

import gzip
import json
import threading
from dataclasses import replace

import pytest
from kubernetes import client as kubernetes

from rke2_acceptance.cluster.queries.kube.objects import NOT_FORWARDED_CAUSE
from rke2_acceptance.cluster.queries.requests import (
    WORKSTATION,
    ApiGet,
    HostCommand,
    HttpResponse,
    KubeChange,
    KubeExec,
    KubeGet,
    NoResponse,
    TcpProbe,
)
from rke2_acceptance.cluster.transport.api_client import BastionApiClient
from rke2_acceptance.cluster.transport.errors import do_nothing
from rke2_acceptance.cluster.transport.kubeconfig_client import ONLY_A_KUBECONFIG
from rke2_acceptance.cluster.transport.ssh.credentials import SshCredentials
from rke2_acceptance.cluster.transport.ssh.route_table import RouteTable
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from selftests.cluster.transport.kubeconfig_site import TOKEN, Reply, build_status, encode, get
from selftests.cluster.transport.pki import DAY, Authority

NODES = "/api/v1/nodes"
LOG = "/api/v1/namespaces/kube-system/pods/coredns/log?tailLines=50"
METRICS_API = "/apis/metrics.k8s.io/v1beta1/nodes"
KUBELET = "/api/v1/nodes/cp1/proxy/stats/summary"
PATHS = ("/version", "/readyz?verbose", "/metrics", "/apis", NODES)
AUDITED = {"Audit-Id": "0b1c9f4e"}
TEXT = "text/plain; charset=utf-8"
NOT_FOUND = Reply(404, b"404 page not found\n", TEXT)
NGINX_503 = b"<html>\r\n<head><title>503 Service Temporarily Unavailable</title></head></html>"
LOGIN_PAGE = b'<!DOCTYPE html><title>Sign in</title><script>var a = {"kind": 1}</script>'
UNAUTHENTICATED = 'User "system:unauthenticated" cannot get resource "clusters"'


@pytest.fixture
def site(kubeconfig_site):
    return kubeconfig_site


def get_only_finding(site, client, paths=PATHS):
    """Send several requests, and return the one finding that all of them report."""
    results = client.send([KubeGet(path, 20) for path in paths]).values()
    assert {type(result) for result in results} == {NoResponse}
    (finding,) = {result.reason for result in results}
    assert finding.where == client.user_kubeconfig.server
    assert finding.where in finding.cause
    assert f"kubectl --kubeconfig={site.directory}/config --context=default " in finding.hint
    assert "sudo" not in finding
    assert "hush" not in finding
    return finding


def list_page(items, token="", **headers):
    metadata = {"resourceVersion": "7", "continue": token}
    body = json.dumps({"kind": "NodeList", "metadata": metadata, "items": items}).encode()
    return Reply(body=body, headers=headers)


@pytest.mark.parametrize(
    ("reply", "detail"),
    [
        (Reply(503, NGINX_503, "text/html"), "HTTP 503: 503 Service Temporarily Unavailable"),
        (Reply(200, LOGIN_PAGE, "text/html; charset=utf-8"), "HTTP 200: Sign in"),
        (Reply(200, LOGIN_PAGE, "application/json"), "HTTP 200: Sign in"),
        (Reply(403, b"<h1>Access denied</h1>", "text/html"), "HTTP 403: Access denied"),
        (Reply(403, b"RBAC: access denied", TEXT), "HTTP 403: RBAC: access denied"),
        (Reply(502, b"Bad Gateway\n\x1b[2J", TEXT), "HTTP 502: Bad Gateway"),
        (Reply(503, b"no healthy upstream", TEXT), "HTTP 503: no healthy upstream"),
        (Reply(500, b"Internal Server Error", TEXT), "HTTP 500: Internal Server Error"),
        (Reply(200, b"Welcome to the VPN portal", TEXT), "HTTP 200: Welcome"),
        (Reply(200, b'{"type": "collection", "data": []}'), "HTTP 200"),
        (Reply(404, b"default backend - 404", TEXT), "HTTP 404: default backend"),
        (Reply(504, b"", TEXT), "HTTP 504"),
        (Reply(503, b'{"type": "error", "message": "cluster not found"}'), "cluster not found"),
        (build_status(503, "error trying to reach service: dial tcp 10.43.0.1:443"), "dial tcp"),
    ],
)
def test_a_reply_that_is_not_from_kubernetes_is_one_finding(site, reply, detail):
    site.respond = lambda _: reply
    finding = get_only_finding(site, site.connect())
    assert finding.cause == f"the reply from {site.url} is not from Kubernetes"
    assert detail in finding


def test_an_error_page_that_quotes_the_request_is_still_one_finding(site):
    site.respond = lambda request: Reply(502, f"cannot GET {request.target}".encode(), TEXT)
    client = site.connect()
    assert "cannot GET /" in get_only_finding(site, client)
    client.clear_cache()
    site.respond = lambda _: Reply(503, b"maintenance", TEXT)
    assert "maintenance" in get_only_finding(site, client)


@pytest.mark.parametrize(
    ("path", "reply"),
    [
        ("/readyz", Reply(200, b"ok", TEXT)),
        ("/readyz?verbose", Reply(200, b"[+]ping ok\nreadyz check passed\n", TEXT)),
        ("/readyz", Reply(500, b"[+]ping ok\n[-]etcd failed: reason withheld\n", TEXT)),
        ("/readyz/etcd", Reply(500, b"internal server error: context deadline exceeded\n", TEXT)),
        ("/metrics", Reply(200, b"# HELP apiserver_request_total Requests.\n", TEXT)),
        (LOG, Reply(200, b"<html>printed by the container</html>\n", TEXT)),
        (LOG, Reply(200, b"", TEXT)),
        (LOG, build_status(401, "provide credentials", details={"kind": "pods/log"})),
        (LOG, build_status(500, "dial tcp 192.0.2.11:10250: connection refused")),
        (KUBELET, Reply(200, b'{"node": {}}')),
        ("/apis/cilium.io/v2/ciliumnodes", NOT_FOUND),
        (METRICS_API, Reply(503, b"service unavailable\n", TEXT)),
        (METRICS_API, build_status(503, "error trying to reach service: no endpoints")),
        (
            METRICS_API,
            build_status(401, "Unauthorized", {"X-Kubernetes-Pf-Flowschema-Uid": "4f1d"}),
        ),
        (NODES, build_status(403, 'nodes is forbidden: User "alice" cannot list resource')),
        (NODES, build_status(500, "etcdserver: request timed out")),
        (f"{NODES}/cp9", build_status(404, "not found")),
    ],
)
@pytest.mark.parametrize("headers", [{}, AUDITED], ids=["without Audit-Id", "with Audit-Id"])
def test_a_reply_of_kubernetes_is_returned(site, path, reply, headers):
    site.respond = lambda _: replace(reply, headers=reply.headers | headers)
    result = get(site.connect(), path)
    assert isinstance(result, HttpResponse), result
    assert (result.status, result.body) == (reply.status, reply.body)
    assert len(site.seen) == 1


@pytest.mark.parametrize(
    "reply", [Reply(401, b"Unauthorized", TEXT), Reply(502, NGINX_503, "text/html")]
)
def test_whatever_the_api_server_relays_from_a_kubelet_is_returned(site, reply):
    site.respond = lambda _: replace(reply, headers=AUDITED)
    assert get(site.connect(), KUBELET).status == reply.status


@pytest.mark.parametrize("path", ["/version", "/apis", NODES])
def test_page_not_found_for_the_core_api_is_not_from_kubernetes(site, path):
    site.respond = lambda _: NOT_FOUND
    assert "not from Kubernetes" in get(site.connect(), path).reason


@pytest.mark.parametrize("reply", [NOT_FOUND, build_status(503, "the cluster is unavailable")])
def test_a_proxy_that_fails_during_the_run_does_not_make_a_kind_look_absent(site, reply):
    client = site.connect()
    site.respond = lambda _: Reply(headers=AUDITED)
    assert get(client).status == 200
    site.respond = lambda _: reply
    assert "not from Kubernetes" in get(client, "/apis/cilium.io/v2/ciliumnodes").reason


@pytest.mark.parametrize(
    ("path", "reply"),
    [
        ("/readyz", NOT_FOUND),
        ("/readyz", Reply(200, LOGIN_PAGE, "text/html")),
        ("/readyz", Reply(302, b"", headers={"Location": "/dashboard"})),
        ("/metrics", Reply(200, b"# TYPE go_goroutines gauge\ngo_goroutines 4000\n", TEXT)),
        ("/metrics", Reply(200, b"go_goroutines 4000\n", TEXT, AUDITED)),
        ("/metrics", Reply(200, b"", TEXT)),
        ("/metrics", Reply(401, b'{"type":"error","status":"401","message":"Unauthorized"}')),
    ],
)
@pytest.mark.parametrize("headers", [{}, AUDITED], ids=["without Audit-Id", "with Audit-Id"])
def test_a_path_that_rancher_answers_itself_is_not_forwarded(site, path, reply, headers):
    client = site.connect()
    site.respond = lambda _: Reply(headers=headers)
    assert get(client).status == 200
    site.respond = lambda _: reply
    assert get(client, path).reason.cause == NOT_FORWARDED_CAUSE


@pytest.mark.parametrize(
    ("path", "reply", "cause"),
    [
        ("/readyz", Reply(200, b"ok", TEXT), NOT_FORWARDED_CAUSE),
        ("/metrics", build_status(401, "Unauthorized"), NOT_FORWARDED_CAUSE),
        ("/metrics", build_status(401, "Unauthorized", AUDITED), "does not accept"),
        ("/readyz", Reply(503, NGINX_503, "text/html"), "is not from Kubernetes"),
        (KUBELET, Reply(200, LOGIN_PAGE, "text/html"), "is not from Kubernetes"),
        (KUBELET, Reply(200, b'{"node": {}}'), "is not from Kubernetes"),
    ],
)
def test_the_audit_id_tells_a_proxys_reply_from_the_api_servers(site, path, reply, cause):
    client = site.connect()
    site.respond = lambda _: Reply(headers=AUDITED)
    assert get(client).status == 200
    site.respond = lambda _: reply
    assert cause in get(client, path).reason.cause


def test_another_programs_metrics_are_not_those_of_a_kubelet(site):
    site.respond = lambda _: Reply(200, b"go_goroutines 4000\n", TEXT)
    assert "not from Kubernetes" in get(site.connect(), f"{NODES}/cp1/proxy/metrics").reason


def test_a_disconnected_rancher_agent_is_not_blamed_on_an_api_group(site):
    message = "error trying to reach service: cluster agent disconnected"
    site.respond = lambda _: build_status(503, message)
    assert message in get_only_finding(site, site.connect(), [METRICS_API, LOG])


@pytest.mark.parametrize(
    "reply",
    [
        build_status(401, "Unauthorized", AUDITED),
        Reply(401, b'{"type": "error", "status": "401", "message": "must authenticate"}'),
        Reply(401, b"<title>401 Authorization Required</title>", "text/html"),
        build_status(403, UNAUTHENTICATED),
        Reply(403, json.dumps({"Code": {"Status": 403}, "Message": UNAUTHENTICATED}).encode()),
    ],
)
def test_an_expired_token_is_one_finding(site, reply):
    site.respond = lambda _: reply
    finding = get_only_finding(site, site.connect(), [*PATHS, LOG])
    assert finding.cause == f"{site.url} does not accept the kubeconfig's credentials"
    assert "the token may have expired" in finding
    assert len(site.seen) == len(PATHS) + 1


def test_a_rejected_certificate_is_reported_with_its_dates(site):
    site.respond = lambda _: build_status(401, "Unauthorized")
    finding = get_only_finding(site, site.connect(site.load(user=site.embed_certificate())))
    assert "the client certificate is valid from 20" in finding


def test_a_certificate_that_tls_rejects_is_not_called_the_admin_certificate(site):
    expired = site.authority.issue("alice", start=-3 * DAY, end=-DAY)
    result = get(site.connect(site.load(user=site.embed_certificate(expired))))
    assert isinstance(result, NoResponse)
    assert "admin" not in result.reason
    assert site.seen == []


@pytest.mark.parametrize("status", [301, 302, 307])
def test_a_redirect_is_not_followed(site, status):
    location = f"{site.url}/login/hush?state=hush"
    site.respond = lambda _: Reply(status, b"", headers={"Location": location} | AUDITED)
    finding = get_only_finding(site, site.connect())
    assert f"HTTP {status} to {site.url};" in finding
    assert len(site.seen) == len(PATHS)


def test_a_refused_connection_is_one_finding(site):
    site.api.stop()
    finding = get_only_finding(site, site.connect())
    assert finding.cause == f"{site.url} is unreachable from this machine"
    assert "Connection refused" in finding


@pytest.mark.parametrize(
    ("cluster", "detail"),
    [
        ({"certificate-authority-data": encode(Authority("other").certificate)}, "kubeconfig's CA"),
        ({"certificate-authority-data": None}, "the system's CAs"),
        ({"tls-server-name": "another.example.test"}, "Hostname mismatch"),
    ],
)
def test_an_untrusted_server_is_one_finding_and_gets_no_token(site, monkeypatch, cluster, detail):
    monkeypatch.setenv("SSL_CERT_FILE", site.write("system.crt", Authority("public").certificate))
    finding = get_only_finding(site, site.connect(site.load(cluster)))
    assert finding.cause == f"the certificate of {site.url} is not trusted"
    assert detail in finding
    assert site.seen == []


@pytest.mark.parametrize(
    ("scheme", "status", "detail"),
    [
        ("http", 407, "requires a valid username and password"),
        ("http", 403, "refused to connect to it: HTTP 403"),
        ("https", 503, "refused to connect to it: HTTP 503"),
        ("socks5", 503, "did not connect to it: Connection refused by destination host"),
    ],
)
def test_a_proxy_that_refuses_is_named_without_its_password(site, scheme, status, detail):
    site.proxy_status = status
    proxy = site.start_proxy(scheme, "bob:hushword")
    finding = get_only_finding(site, site.connect(site.load({"proxy-url": proxy})))
    assert detail in finding
    assert f"the proxy is {proxy.replace('bob:hushword@', '')}" in finding
    assert {"hushword", encode(b"bob:hushword")} <= set(site.secrets)
    assert site.api.accepted == 0


def test_an_untrusted_https_proxy_gets_no_password(site):
    authority = encode(Authority("other").certificate)
    proxy = site.start_proxy("https", "bob:hushword")
    kubeconfig = site.load({"proxy-url": proxy, "certificate-authority-data": authority})
    finding = get_only_finding(site, site.connect(kubeconfig))
    assert "the connection to the proxy failed: its certificate is not trusted" in finding
    assert site.tunnels == {}


def test_a_server_that_closes_every_connection_is_one_finding(site):
    site.respond = lambda _: None
    finding = get_only_finding(site, site.connect())
    assert finding.cause == f"the connection to {site.url} failed"


def test_a_read_is_sent_again_if_its_connection_closes(site):
    replies = [Reply(), None, Reply()]
    site.respond = lambda _: replies.pop(0)
    client = site.connect()
    assert [get(client).status, get(client).status] == [200, 200]


@pytest.mark.parametrize("scheme", [None, "https"])
def test_connections_are_reused_and_replaced_when_they_have_closed(site, scheme):
    client = site.connect(site.load({"proxy-url": scheme and site.start_proxy(scheme)}))
    assert [get(client).status, get(client).status] == [200, 200]
    assert site.api.accepted == 1
    site.api.drop_connections()
    assert get(client).status == 200
    assert site.api.accepted == 2


@pytest.mark.thorough
@pytest.mark.parametrize(("path", "blames_server"), [(NODES, True), (LOG, False)])
def test_a_silent_server_times_out(site, path, blames_server):
    client = site.connect()
    get(client)
    released = threading.Event()
    site.respond = lambda _: released.wait(60) and None
    finding = get(client, path, limit=0.3).reason
    released.set()
    assert f"{site.url}: no response within 0.3 s (GET {path};" in finding
    assert bool(finding.cause) == blames_server


@pytest.mark.parametrize(
    "throttled",
    [build_status(429, "Too many requests"), Reply(429, b"<h1>Slow down</h1>", "text/html")],
)
def test_a_throttled_read_is_sent_again(site, monkeypatch, throttled):
    monkeypatch.setattr(
        "rke2_acceptance.cluster.transport.kube.api_transport.time.sleep", do_nothing
    )
    replies = [throttled, throttled, Reply()]
    site.respond = lambda _: replies.pop(0)
    assert get(site.connect()).status == 200


def test_pages_are_read_below_the_servers_path_and_keep_the_first_date(site):
    replies = [list_page([1], "next", Date="first"), list_page([2], Date="second")]
    site.respond = lambda _: replies.pop(0)
    result = get(site.connect(site.load({"server": f"{site.url}/k8s/clusters/c-1"})), NODES)
    assert json.loads(result.body)["items"] == [1, 2]
    assert result.headers == (("Date", "first"),)
    assert [seen.path for seen in site.seen] == [f"/k8s/clusters/c-1{NODES}"] * 2


def test_a_login_page_in_the_middle_of_a_list_is_not_from_kubernetes(site):
    replies = [list_page([1], "next"), Reply(200, LOGIN_PAGE, "text/html")]
    site.respond = lambda _: replies.pop(0)
    assert "not from Kubernetes" in get(site.connect(), NODES).reason


@pytest.mark.parametrize("is_disabled", [False, True])
def test_replies_are_compressed_unless_the_kubeconfig_disables_that(site, is_disabled):
    encodings = []

    def respond(request):
        encodings.extend(request.headers.get_all("Accept-Encoding"))
        compressed = Reply(body=gzip.compress(Reply().body), headers={"Content-Encoding": "gzip"})
        return Reply() if is_disabled else compressed

    site.respond = respond
    client = site.connect(site.load({"disable-compression": is_disabled}))
    assert get(client).body == Reply().body
    assert encodings == ["identity" if is_disabled else "gzip"]


@pytest.mark.parametrize(
    ("body", "message"),
    [
        (gzip.compress(b" " * 2_000_000), "longer than the read cap"),
        (gzip.compress(Reply().body)[:-9], "before the response was complete"),
        (b"not gzip", "gzip data is damaged"),
    ],
    ids=["too large", "cut", "damaged"],
)
def test_a_bad_compressed_reply_is_not_returned(site, body, message):
    site.respond = lambda _: Reply(body=body, headers={"Content-Encoding": "gzip"})
    assert message in get(site.connect(read_cap_bytes=1_000_000)).reason


def test_requests_run_in_parallel_and_are_cached_as_evidence(site):
    barrier = threading.Barrier(4, timeout=60)

    def respond(_):
        barrier.wait()
        return list_page([])

    site.respond = respond
    client = site.connect()
    requests = [KubeGet(f"/api/v1/namespaces/n{number}/pods", 60) for number in range(4)]
    client.prefetch(requests)
    assert [result.status for result in client.send(requests).values()] == [200] * 4
    assert [result.request for result in client.pop_evidence()] == requests
    assert len(site.seen) == 4


def test_closing_the_client_ends_a_request_in_progress(site):
    client = site.connect()
    released = threading.Event()

    def respond(_):
        client.close()
        released.wait(60)

    site.respond = respond
    result = get(client, limit=60)
    released.set()
    assert "not sent: the run was interrupted" in result.reason
    assert len(site.seen) == 1


def test_nothing_but_a_get_is_sent_and_ssh_is_never_touched(site, monkeypatch):
    monkeypatch.delattr(RouteTable, "build_routes")
    monkeypatch.delattr(SshCredentials, "get_identities")
    client = site.connect()
    on_node = HostCommand(client.cluster.nodes[0].name, "true", 5)
    requests = [
        on_node,
        HostCommand(WORKSTATION, f"touch {site.directory}/ran", 5),
        ApiGet("127.0.0.1", "/readyz", 5),
        TcpProbe("127.0.0.1", site.api.port, 5),
        KubeChange("DELETE", f"{NODES}/cp1", 5),
        KubeExec("kube-system", "etcd", "etcd", ("true",), 5),
    ]
    client.start_login(needs_api=True)
    client.prefetch(requests)
    client.extend(client.cluster)
    client.discard(requests[:2])
    results = [*client.send(requests).values(), *map(client.send_uncached, requests)]
    client.clear_cache()
    results += [client.stream(on_node, do_nothing), client.download(on_node, do_nothing)]
    assert all(result.reason.cause == ONLY_A_KUBECONFIG.cause for result in results)
    assert site.api.accepted == 0
    assert not (site.directory / "ran").exists()
    with client.allow_parallel_requests(2):
        assert get(client).status == 200


def create_core_api(client):
    api_client = BastionApiClient(client, may_change=lambda: True, register_secret=do_nothing)
    return kubernetes.CoreV1Api(api_client)


def test_the_kube_fixture_reads_as_the_kubeconfigs_user(site, monkeypatch):
    monkeypatch.setenv("HTTPS_PROXY", site.start_proxy("socks5"))
    page = list_page([{"metadata": {"name": "cp1"}}])
    site.respond = lambda _: Reply(
        body=gzip.compress(page.body), headers={"Content-Encoding": "gzip"}
    )
    kubeconfig = site.load({"server": f"{site.url}/prefix"}, {"token": TOKEN, "as": "reader"})
    api = create_core_api(site.connect(kubeconfig))
    assert api.list_node().items[0].metadata.name == "cp1"
    api.list_node(_headers={"Impersonate-User": "jane"})
    assert [seen.impersonation for seen in site.seen] == [{"user": ["reader"]}, {"user": ["jane"]}]
    assert {(seen.path, seen.authorization) for seen in site.seen} == {
        (f"/prefix{NODES}", f"Bearer {TOKEN}")
    }


def test_the_kube_fixture_explains_a_write_and_a_missing_permission(site):
    site.respond = lambda _: build_status(403, 'User "alice" cannot list resource "nodes"')
    api = create_core_api(site.connect())
    with pytest.raises(InconclusiveError, match=r"only a kubeconfig.*DELETE /api/v1/nodes/cp1"):
        api.delete_node("cp1", dry_run="All")
    assert site.seen == []
    with pytest.raises(InconclusiveError, match="ask for a role"):
        api.list_node()
