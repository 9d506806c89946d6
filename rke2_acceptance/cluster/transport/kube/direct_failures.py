"""Explains why the server of the user's kubeconfig gave no answer, to someone with only kubectl."""

import re
import shlex
from contextlib import suppress
from dataclasses import replace
from typing import Final

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.kube.objects import NOT_FORWARDED_CAUSE
from rke2_acceptance.cluster.queries.requests import KubeGet, format_kube_request
from rke2_acceptance.cluster.queries.x509 import parse_certificate
from rke2_acceptance.cluster.transport.errors import (
    ClientCertificateRejectedError,
    EndpointError,
    ResponseTimeoutError,
    ResponseTooLargeError,
    UntrustedCertificateError,
    to_printable_line,
)
from rke2_acceptance.cluster.transport.kube.direct_http_client import (
    ForeignReplyError,
    LoginRejectedError,
    NotForwardedError,
    RedirectError,
)
from rke2_acceptance.cluster.transport.kube.direct_stream import ConnectError
from rke2_acceptance.cluster.transport.kube.reply_origin import is_relayed, summarize_reply
from rke2_acceptance.cluster.transport.kube.urls import parse_url
lazy from rke2_acceptance.cluster.queries.requests import KubeRequest
lazy from rke2_acceptance.cluster.transport.kube.http_client import HttpReply
lazy from rke2_acceptance.cluster.transport.kube.user_credentials import Credential
lazy from rke2_acceptance.cluster.transport.kube.user_kubeconfig import UserKubeconfig

_API_PORT: Final = 6443
_SUPERVISOR_PORT: Final = 9345
_LOOPBACK: Final = re.compile(r"127(\.\d+){3}|::1|localhost")
_AGENT_DISCONNECTED: Final = re.compile(
    rb"cluster agent disconnected|waiting for cluster \[[^]]*\] agent to connect"
)
_READ_AGENT_LOG: Final = (
    f"on a server, as root: {Rke2Paths().data_dir}/bin/kubectl "
    f"--kubeconfig={Rke2Paths().kubeconfig} -n cattle-system logs -l app=cattle-cluster-agent "
    "--tail=200"
)
_BYPASS_RANCHER: Final = Fix(
    "Meanwhile, use --ssh, or a context that leads straight to a server, if this lists one:"
)
_REPAIR_AGENT: Final = Fix(
    "Wait a few minutes if Rancher or the cluster has just restarted. Otherwise the cluster is "
    "down, or its agent cannot resolve, reach or trust Rancher's URL, which the agent's log shows."
)


def describe_server_failure(
    kubeconfig: UserKubeconfig, credential: Credential, error: Exception
) -> Finding | None:
    """Return the finding for a failure that any request would have, or None for another failure."""
    server = kubeconfig.server
    url = kubeconfig.settings.url
    diagnose = [_format_comparison(kubeconfig)]
    if isinstance(error, LoginRejectedError | ClientCertificateRejectedError):
        cause = f"{server} does not accept the kubeconfig's credentials"
        details = _describe_rejection(credential, error)
        diagnose = [f"see whether kubectl can log in: {kubeconfig.credentials.check_command}"]
        fix = [Fix("log in again, or get a new kubeconfig from Rancher or the cluster's owner")]
    elif isinstance(error, RedirectError):
        cause = f"{server} redirects requests instead of answering as Kubernetes"
        details = [f"{error} to {_describe_location(error.reply)}", "redirects are not followed"]
        fix = [Fix("set `server` to the API's own address, not to that of a login page")]
    elif isinstance(error, ForeignReplyError) and _AGENT_DISCONNECTED.search(error.reply.body):
        cause = f"the cluster's agent is not connected to Rancher at {server}"
        details = [_describe_reply(error.reply)]
        diagnose = [_READ_AGENT_LOG]
        fix = [_REPAIR_AGENT, _BYPASS_RANCHER, Fix(f"{kubeconfig.kubectl} config get-contexts")]
    elif isinstance(error, ForeignReplyError):
        cause = f"the reply from {server} is not from Kubernetes"
        details = [
            _describe_reply(error.reply),
            "a proxy, a load balancer or Rancher answered, so the cluster's state is unknown",
        ]
        fix = [Fix("check the kubeconfig's `server`, and the proxy in front of the API")]
        if error.reply.status >= 500:
            fix = [Fix("check that RKE2 runs on the servers, and that this proxy can reach them")]
    elif isinstance(error, UntrustedCertificateError):
        cause = f"the certificate of {server} is not trusted"
        trusted = "the kubeconfig's CA" if kubeconfig.settings.authority else "the system's CAs"
        reason = getattr(error.__cause__, "verify_message", "")
        details = [to_printable_line(reason), f"it was verified with {trusted}"]
        fix = _list_certificate_repairs(kubeconfig, reason)
    elif isinstance(error, ConnectError):
        cause = f"{server} is unreachable from this machine"
        details = [str(error)]
        fix = [
            Fix("check the address, and whether this machine needs a VPN or a proxy to reach it")
        ]
        if _leads_to_this_machine(kubeconfig):
            fix = _list_steps_for_copied_file(kubeconfig)
            fix.append(Fix("If the address is right, start your tunnel, or RKE2 on this machine."))
    elif isinstance(error, EndpointError):
        cause = f"the connection to {server} failed"
        details = [str(error)]
        fix = [Fix("check the port in the kubeconfig's `server`, and what listens there")]
    else:
        return None
    if url.endpoint.port == _SUPERVISOR_PORT:
        address = shlex.quote(f"https://{replace(url.endpoint, port=_API_PORT)}")
        fix = [
            Fix(f"Nodes join through port {_SUPERVISOR_PORT}. The API is on port {_API_PORT}:"),
            _format_set_cluster(kubeconfig, f"--server={address}"),
        ]
    return Finding(
        cause,
        where=server,
        details=[*filter(None, details), *_describe_route(kubeconfig)],
        diagnose=diagnose,
        fix=fix,
        cause=cause,
    )


def describe_request_failure(
    kubeconfig: UserKubeconfig, request: KubeRequest, error: Exception
) -> Finding:
    """Return the finding for a failure that may concern only this request, such as a timeout."""
    server = kubeconfig.server
    fix = Fix(
        "check the load of the API servers and of the link, and whether a proxy drops the request"
    )
    if isinstance(error, ResponseTooLargeError):
        fix = Fix("raise `limits: read_cap_bytes` in an inventory, which needs no `nodes`")
    # A slow kubelet or pod does not mean that the server is slow.
    is_kubelet_slow = isinstance(request, KubeGet) and is_relayed(request.path)
    is_server_slow = isinstance(error, ResponseTimeoutError) and not is_kubelet_slow
    return Finding(
        f"{server}: {error}",
        where=server,
        details=[to_printable_line(format_kube_request(request)), *_describe_route(kubeconfig)],
        diagnose=[_format_comparison(kubeconfig)],
        fix=[fix],
        cause=f"{server} does not respond in time" if is_server_slow else "",
    )


def describe_not_forwarded(
    kubeconfig: UserKubeconfig, request: KubeRequest, error: NotForwardedError
) -> Finding:
    """Return the finding for a path that the proxy in front of the API answers itself."""
    return Finding(
        NOT_FORWARDED_CAUSE,
        where=kubeconfig.server,
        details=[to_printable_line(format_kube_request(request)), _describe_reply(error.reply)],
        fix=[Fix("use a kubeconfig whose `server` is the cluster's own API endpoint")],
        cause=NOT_FORWARDED_CAUSE,
    )


def _leads_to_this_machine(kubeconfig: UserKubeconfig) -> bool:
    """Return whether the server has a loopback address, and is not reached through a proxy."""
    settings = kubeconfig.settings
    return not settings.proxy and bool(_LOOPBACK.fullmatch(settings.url.endpoint.host))


def _list_certificate_repairs(kubeconfig: UserKubeconfig, reason: str) -> list[Fix]:
    """Return the steps after which the server's certificate can be verified."""
    settings = kubeconfig.settings
    # Rancher's URLs have a path, and its certificate is not that of an API server.
    if "mismatch" in reason and settings.authority and not settings.url.path:
        return [
            Fix("This address is probably not in RKE2's `tls-san`. Verify a name that always is:"),
            _format_set_cluster(kubeconfig, "--tls-server-name=kubernetes"),
        ]
    steps = [
        Fix("Get a new kubeconfig, or correct its `certificate-authority` or `tls-server-name`.")
    ]
    if _leads_to_this_machine(kubeconfig):
        steps += _list_steps_for_copied_file(kubeconfig)
    return steps


def _list_steps_for_copied_file(kubeconfig: UserKubeconfig) -> list[Fix]:
    """Return the repair for a server's own kubeconfig. Without an address, it changes nothing."""
    return [
        Fix(
            "A copied rke2.yaml still names 127.0.0.1. "
            "Set $SERVER to its server's address, and run:"
        ),
        _format_set_cluster(kubeconfig, f'--server=https://"${{SERVER:?}}":{_API_PORT}'),
    ]


def _format_set_cluster(kubeconfig: UserKubeconfig, option: str) -> Fix:
    """Return the command that changes a setting of the context's cluster."""
    return Fix(
        f"{kubeconfig.kubectl} config set-cluster {shlex.quote(kubeconfig.cluster_name)} {option}"
    )


def _format_comparison(kubeconfig: UserKubeconfig) -> str:
    """Return the advice to try the same server with kubectl."""
    return f"see whether kubectl gets an answer: {kubeconfig.kubectl} get nodes"


def _describe_route(kubeconfig: UserKubeconfig) -> list[str]:
    """Return the details that say which kubeconfig and which proxy were used."""
    details = [f"the context is {kubeconfig.context} in {kubeconfig.where}"]
    if kubeconfig.settings.proxy:
        details.append(f"the proxy is {kubeconfig.settings.proxy}")
    return details


def _describe_rejection(credential: Credential, error: Exception) -> list[str]:
    """Return how the server rejected the credential, and what may be wrong with it."""
    details = []
    if isinstance(error, LoginRejectedError):
        details.append(_describe_reply(error.reply))
    if isinstance(error, ClientCertificateRejectedError):
        details.append(f"TLS failed: {error.alert}")
    if credential.authorization.startswith("Bearer "):
        details.append("the token may have expired or been revoked")
    with suppress(ValueError):
        certificate = parse_certificate(credential.certificate)
        validity = f"from {certificate.not_before:%F %R}Z to {certificate.not_after:%F %R}Z"
        details.append(f"the client certificate is valid {validity}")
    return details


def _describe_reply(reply: HttpReply) -> str:
    """Return the status and the gist of a reply."""
    summary = summarize_reply(reply)
    return f"HTTP {reply.status}: {summary}" if summary else f"HTTP {reply.status}"


def _describe_location(reply: HttpReply) -> str:
    """Return the server of a redirect. The rest of its URL may contain a session's secret."""
    try:
        url = parse_url(reply.get_header("Location").partition("?")[0])
    except ValueError:
        return "another path"
    return to_printable_line(f"{url.scheme}://{url.authority}")
