"""curl 8 (Ubuntu 24.04) for HTTPS to the lab's own addresses."""

import asyncio
import re
from urllib.parse import urlsplit

from rke2_acceptance.lab.api import server as apiserver
from rke2_acceptance.lab.api.statuses import Answer, failure
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.pki import client_of
from rke2_acceptance.lab.model.world import API_PORT, SUPERVISOR_PORT, Door
from rke2_acceptance.lab.subjects.health.tools import etcd_health, etcd_metrics
from rke2_acceptance.lab.subjects.imitation import compact
from rke2_acceptance.lab.tools.call import Call, Options
from rke2_acceptance.lab.tools.network import SYN_PATIENCE

_HELP = "\ncurl: try 'curl --help' or 'curl --manual' for more information"
_NO_CLIENT = (
    "could not load PEM client certificate from {}, OpenSSL error error:80000002:system library::"
    "No such file or directory, (no key found, wrong pass phrase, or wrong file format?)"
)
_NO_TRUST = "error setting certificate verify locations:  CAfile: {} CApath: none"


class _CurlError(Exception):
    """An exit status of curl, and its text."""


async def curl(call: Call) -> int:
    """`curl [OPTIONS] URL`."""
    options = call.options(
        "-s|--silent|--no-progress-meter -S|--show-error -k|--insecure -f|--fail --fail-with-body "
        "-I|--head -i|--include -L -g -v --http1.1",
        "-m|--max-time --connect-timeout --noproxy --cacert --cert|-E --key -w|--write-out "
        "-o|--output -H|--header -X|--request",
        "curl: option {flag}: is unknown" + _HELP,
        2,
    )
    if not options.rest:
        return call.fail("curl: (2) no URL specified" + _HELP, 2)
    code = 0
    try:
        answer = await _fetch(call, options, options.rest[0])
        code = answer.status
        _deliver(call, options, answer)
    except _CurlError as error:
        call.rc, text = error.args
        if "-S" in options or "-s" not in options:
            call.complain(f"curl: ({call.rc}) {text}")
    report = re.sub(r"%\{(http|response)_code\}", f"{code:03}", options.get("-w") or "")
    for unknown in re.findall(r"%\{(\w+)\}", report):
        call.mystery(f"curl write-out {unknown}")
    call.write(report.replace("\\n", "\n").replace("\\t", "\t"))
    return call.rc


def _deliver(call: Call, options: Options, answer: Answer) -> None:
    fails = answer.status >= 400 and options.get("-f", "--fail-with-body") is not None
    body = "" if "-I" in options or (fails and "-f" in options) else answer.body
    if "-I" in options or "-i" in options:
        body = f"HTTP/2 {answer.status} \r\ncontent-type: {answer.content_type}\r\n\r\n{body}"
    if (target := options.get("-o") or "-") == "-":
        call.write(body)
    elif body or not fails:
        try:
            call.files.write(call.path(target), body.encode(), call.user)
        except FileError as error:
            raise _CurlError(23, f"Failed to open the file {target}: {error.reason}") from None
    if fails:
        raise _CurlError(22, f"The requested URL returned error: {answer.status}")


async def _fetch(call: Call, options: Options, url: str) -> Answer:
    parsed = urlsplit(url if "://" in url else f"http://{url}")
    address, port = parsed.hostname or "", parsed.port or (443 if parsed.scheme == "https" else 80)
    limit = float(options.get("-m", "--connect-timeout") or SYN_PATIENCE)
    etcd = call.world.cluster_of(call.host)
    if (address, port) == ("127.0.0.1", 2381) and etcd and "etcd" in call.host.processes:
        metrics = 200, etcd_metrics(etcd, call.host.name)
        return Answer(*(etcd_health(etcd) if parsed.path == "/health" else metrics))
    client = _pem(call, options.get("--cert"), options.get("--key"), 58, _NO_CLIENT)
    trust = _pem(call, options.get("--cacert"), None, 77, _NO_TRUST)
    host = await _connect(call, address, port, limit)
    if parsed.scheme != "https":
        raise _CurlError(52, "Empty reply from server")
    if port == API_PORT and host.api_hangs:
        await asyncio.sleep(limit)
        raise _CurlError(28, f"SSL connection timeout after {int(limit * 1000)} milliseconds")
    if (
        (port, parsed.path) == (2380, "/members")
        and client
        and (etcd := call.world.cluster_of(host))
    ):
        members = [{"id": m.id, "peerURLs": [m.peer_url], "name": m.name} for m in etcd.members]
        return Answer(200, compact(members))
    if port not in (API_PORT, SUPERVISOR_PORT):
        raise _CurlError(35, "TLS connect error: error:00000000:lib(0)::reason(0)")
    if "-k" not in options:
        _verify(call, host, address, trust)
    target = (parsed.path or "/") + (f"?{parsed.query}" if parsed.query else "")
    if port == SUPERVISOR_PORT:
        call.mystery(f"supervisor {target}")
        return failure(404, "NotFound", "the server could not find the requested resource")
    who = client_of(client) if client else None
    answer = apiserver.answer(call.world, host, options.get("-X") or "GET", target, who)
    if not answer.known:
        call.mystery(f"API {target}")
    return answer


async def _connect(call: Call, address: str, port: int, limit: float) -> Host:
    reached = call.world.connect(call.host, address, port)
    if reached.door is Door.OPEN and reached.host is not None:
        return reached.host
    if reached.door is Door.DROPPED:
        await asyncio.sleep(limit)
        raise _CurlError(28, f"Connection timed out after {int(limit * 1000)} milliseconds")
    reason = "No route to host" if reached.door is Door.NO_ROUTE else "Couldn't connect to server"
    raise _CurlError(7, f"Failed to connect to {address} port {port} after 0 ms: {reason}")


def _pem(call: Call, path: str | None, key: str | None, rc: int, complaint: str) -> bytes | None:
    if path is None:
        return None
    try:
        call.read(key or path)
        return call.read(path)
    except FileError:
        raise _CurlError(rc, complaint.format(path)) from None


def _verify(call: Call, host: Host, address: str, trust: bytes | None) -> None:
    if trust != call.world.pki.server_ca.certificate or host.certificate_foreign:
        raise _CurlError(60, "SSL certificate problem: unable to get local issuer certificate")
    if address not in (host.certificate_names or certificate_names(host)):
        text = f"no alternative certificate subject name matches target host name '{address}'"
        raise _CurlError(60, f"SSL: {text}")


def certificate_names(host: Host) -> tuple[str, ...]:
    """What a control plane's API certificate is valid for: the tls-san, and RKE2's own names."""
    service = "kubernetes.default.svc"
    names = ("localhost", "kubernetes", "kubernetes.default", service, f"{service}.cluster.local")
    return (*layout.TLS_SAN, "127.0.0.1", "10.68.0.1", host.name, *names)
