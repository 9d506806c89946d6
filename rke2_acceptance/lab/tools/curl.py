"""curl 8 (Ubuntu 24.04) for HTTPS to the lab's own addresses and to a simulated Docker Hub."""

import asyncio
import re
from urllib.parse import urlsplit

from rke2_acceptance.lab.api import server as apiserver
from rke2_acceptance.lab.api.protocol import ApiResponse, build_failure_response
from rke2_acceptance.lab.components.etcd.listeners import serves_metrics_at
from rke2_acceptance.lab.components.health.tools import render_etcd_health, render_etcd_metrics
from rke2_acceptance.lab.components.rolls.installer import RELEASES_URL, download_release_file
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.pki import parse_client_identity
from rke2_acceptance.lab.model.world import API_PORT, PROCESS_BY_PORT, SUPERVISOR_PORT, TcpOutcome
from rke2_acceptance.lab.tools.call import Invocation, ParsedOptions, format_compact_json
from rke2_acceptance.lab.tools.network import SYN_TIMEOUT_SECONDS

_HELP_HINT = "\ncurl: try 'curl --help' or 'curl --manual' for more information"
_CLIENT_CERT_ERROR_TEMPLATE = (
    "could not load PEM client certificate from {}, OpenSSL error error:80000002:system library::"
    "No such file or directory, (no key found, wrong pass phrase, or wrong file format?)"
)
_CA_FILE_ERROR_TEMPLATE = "error setting certificate verify locations:  CAfile: {} CApath: none"
_DOCKER_HUB = {"index.docker.io": 401, "auth.docker.io": 200}
"""The status with which each of Docker Hub's simulated hosts answers."""


class _CurlError(Exception):
    """A curl failure. The arguments are the exit status and the message."""


async def curl(call: Invocation) -> int:
    """Emulate `curl [OPTIONS] URL`."""
    options = call.parse_options(
        "-s|--silent|--no-progress-meter -S|--show-error -k|--insecure -f|--fail --fail-with-body "
        "-I|--head -i|--include -L -g -q -v --http1.1 --fail-early",
        "-m|--max-time --connect-timeout --noproxy --cacert --cert|-E --key -w|--write-out "
        "-o|--output -H|--header -X|--request --speed-limit --speed-time -K --connect-to",
        "curl: option {flag}: is unknown" + _HELP_HINT,
        2,
    )
    if not options.positional:
        return call.fail("curl: (2) no URL specified" + _HELP_HINT, 2)
    if options.positional[0].startswith(RELEASES_URL) and "-o" in options:
        return download_release_file(call, options.positional[0], options.values["-o"])
    for url in options.positional:
        if await _transfer(call, options, url) and "--fail-early" in options:
            break
    return call.rc


async def _transfer(call: Invocation, options: ParsedOptions, url: str) -> int:
    """Request one URL, write the response and the write-out, and return curl's exit status."""
    code = call.rc = 0
    try:
        response = await _fetch(call, options, url)
        code = response.status
        _write_response(call, options, response)
    except _CurlError as error:
        call.rc, text = error.args
        if "-S" in options or "-s" not in options:
            call.print_error(f"curl: ({call.rc}) {text}")
    report = re.sub(r"%\{(http|response)_code\}", f"{code:03}", options.get("-w") or "")
    for unknown in re.findall(r"%\{(\w+)\}", report):
        call.record_unsupported(f"curl write-out {unknown}")
    call.write(report.replace("\\n", "\n").replace("\\t", "\t"))
    return call.rc


def _write_response(call: Invocation, options: ParsedOptions, response: ApiResponse) -> None:
    """Write the HTTP response to stdout or a file, as curl's options require."""
    fails = response.status >= 400 and options.get("-f", "--fail-with-body") is not None
    body = "" if "-I" in options or (fails and "-f" in options) else response.body
    if "-I" in options or "-i" in options:
        body = f"HTTP/2 {response.status} \r\ncontent-type: {response.content_type}\r\n\r\n{body}"
    if (target := options.get("-o") or "-") == "-":
        call.write(body)
    elif body or not fails:
        try:
            call.files.write(call.make_absolute(target), body.encode(), call.user)
        except FileError as error:
            raise _CurlError(23, f"Failed to open the file {target}: {error.reason}") from None
    if fails:
        raise _CurlError(22, f"The requested URL returned error: {response.status}")


async def _fetch(call: Invocation, options: ParsedOptions, url: str) -> ApiResponse:
    """Simulate curl's request to the URL and return the response, or raise curl's error."""
    parsed = urlsplit(url if "://" in url else f"http://{url}")
    address, port = parsed.hostname or "", parsed.port or (443 if parsed.scheme == "https" else 80)
    timeout = float(options.get("-m", "--connect-timeout") or SYN_TIMEOUT_SECONDS)
    if "-K" in options:
        # The suite passes only a proxy in this way, and the lab has none.
        raise _CurlError(5, "Could not resolve proxy")
    if address in _DOCKER_HUB:
        return ApiResponse(_DOCKER_HUB[address], "{}")
    etcd = call.world.get_etcd_cluster(call.host)
    may_be_etcd = parsed.scheme == "http" and "etcd" in call.host.processes
    if etcd and may_be_etcd and serves_metrics_at(call.world, call.host, address, port):
        metrics = 200, render_etcd_metrics(etcd, call.host.name)
        return ApiResponse(*(render_etcd_health(etcd) if parsed.path == "/health" else metrics))
    client = _read_pem(
        call, options.get("--cert"), options.get("--key"), 58, _CLIENT_CERT_ERROR_TEMPLATE
    )
    ca_file = options.get("--cacert")
    ca_certificate = (
        await call.streams.stdin.read()
        if ca_file == "/dev/stdin"
        else _read_pem(call, ca_file, None, 77, _CA_FILE_ERROR_TEMPLATE)
    )
    peer = urlsplit(f"//{(options.get('--connect-to') or '').removeprefix('::')}")
    host, port = await _connect(call, peer.hostname or address, peer.port or port, timeout)
    if parsed.scheme != "https":
        raise _CurlError(52, "Empty reply from server")
    if port == API_PORT and host.api_hangs:
        await asyncio.sleep(timeout)
        raise _CurlError(28, f"SSL connection timeout after {int(timeout * 1000)} milliseconds")
    if (
        (port, parsed.path) == (2380, "/members")
        and client
        and (etcd := call.world.get_etcd_cluster(host))
    ):
        members = [
            {"id": member.id, "peerURLs": [member.peer_url], "name": member.name}
            | ({"isLearner": True} if member.learner else {})
            for member in etcd.members
        ]
        return ApiResponse(200, format_compact_json(members))
    if port not in (API_PORT, SUPERVISOR_PORT):
        raise _CurlError(35, "TLS connect error: error:00000000:lib(0)::reason(0)")
    if "-k" not in options:
        _verify_server_certificate(call, host, address, ca_certificate)
    target = (parsed.path or "/") + (f"?{parsed.query}" if parsed.query else "")
    if (port, target) == (SUPERVISOR_PORT, "/cacerts"):
        return ApiResponse(200, call.world.pki.server_ca.certificate.decode())
    if port == SUPERVISOR_PORT:
        call.record_unsupported(f"supervisor {target}")
        return build_failure_response(
            404, "NotFound", "the server could not find the requested resource"
        )
    identity = parse_client_identity(client) if client else None
    response = apiserver.handle_api_request(
        call.world, host, options.get("-X") or "GET", target, identity
    )
    if not response.is_modelled:
        call.record_unsupported(f"API {target}")
    call.shell.session.absent += response.absent
    return response


async def _connect(call: Invocation, address: str, port: int, timeout: float) -> tuple[Host, int]:
    """Return the simulated host and port that a connection reaches, or raise curl's error."""
    if call.world.resolve(address) is None:
        call.record_absent(f"host {address}")
        raise _CurlError(6, f"Could not resolve host: {address}")
    attempt = call.world.connect(call.host, address, port)
    if attempt.outcome is TcpOutcome.OPEN and attempt.host is not None:
        return attempt.host, attempt.port
    if attempt.outcome is TcpOutcome.DROPPED:
        await asyncio.sleep(timeout)
        raise _CurlError(28, f"Connection timed out after {int(timeout * 1000)} milliseconds")
    reason = (
        "No route to host"
        if attempt.outcome is TcpOutcome.NO_ROUTE
        else "Couldn't connect to server"
    )
    if port not in PROCESS_BY_PORT and not serves_metrics_at(call.world, call.host, address, port):
        call.record_absent(f"service at {address}:{port}")
    raise _CurlError(7, f"Failed to connect to {address} port {port} after 0 ms: {reason}")


def _read_pem(
    call: Invocation, path: str | None, key_path: str | None, rc: int, error_template: str
) -> bytes | None:
    """Return a PEM file's content, or None without a path; fail if it or its key is unreadable."""
    if path is None:
        return None
    try:
        call.read_file(key_path or path)
        return call.read_file(path)
    except FileError:
        raise _CurlError(rc, error_template.format(path)) from None


def _verify_server_certificate(
    call: Invocation, host: Host, address: str, ca_certificate: bytes | None
) -> None:
    """Raise curl error 60 unless the host's certificate matches the CA and the address."""
    if ca_certificate != call.world.pki.server_ca.certificate or host.has_foreign_certificate:
        raise _CurlError(60, "SSL certificate problem: unable to get local issuer certificate")
    if address not in host.certificate_names:
        text = f"no alternative certificate subject name matches target host name '{address}'"
        raise _CurlError(60, f"SSL: {text}")
