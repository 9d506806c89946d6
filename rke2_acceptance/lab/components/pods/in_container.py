"""Runs programs inside the lab's containers, such as nslookup and wget (captures: dns2.out).

`rke2_acceptance/lab/cluster/images.py` lists the programs in each image.
"""

import asyncio
import ipaddress
from collections.abc import Iterable
from importlib import import_module
from urllib.parse import SplitResult, urlsplit

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster import containers, networking
from rke2_acceptance.lab.cluster.images import find_image
from rke2_acceptance.lab.cluster.networking import PodConnectionOutcome
from rke2_acceptance.lab.components.network.programs import TIME_SCALE, query_name_server
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import ShellExitError, Streams
from rke2_acceptance.lab.tools.call import (
    UNRECOGNIZED_OPTION_TEMPLATE,
    Invocation,
    ParsedOptions,
    UsageError,
)

_DEFAULT_TIMEOUT_SECONDS = 900.0


class ExecStartError(Exception):
    """A program could not be started in a container.

    `code` is the HTTP status, or None if the API server had already accepted the request.
    """

    def __init__(self, text: str, code: int | None = None, reason: str = "InternalError") -> None:
        super().__init__(text)
        self.code, self.reason = code, reason


def container_not_found_error(name: str) -> ExecStartError:
    """Return the error for a container that the kubelet is not running."""
    return ExecStartError(
        f'Internal error occurred: unable to upgrade connection: container not found ("{name}")'
    )


def find_pod_host(world: World, pod: KubeObject) -> Host | None:
    """Return the pod's host. A node that the inventory lacks is a copy of the first server."""
    name = pod["spec"].get("nodeName", "")
    if name not in world.hosts and world.objects.peek("Node", "", name):
        return world.first_control_plane
    return world.hosts.get(name)


def require_container_host(world: World, pod: KubeObject, container: str) -> Host:
    """Return the host that runs the container, or raise ExecStartError."""
    name = pod["metadata"]["name"]
    host = find_pod_host(world, pod)
    if container not in [spec["name"] for spec in pod["spec"]["containers"]]:
        text = f"container {container} is not valid for pod {name}"
        raise ExecStartError(text, 400, "BadRequest")
    if host is None:
        raise ExecStartError(f"pod {name} does not have a host assigned", 400, "BadRequest")
    if not host.is_kubelet_reporting:
        text = (
            f"127.0.0.1:9345 while dialing {host.machine.address}:10250, code 502: 502 Bad Gateway"
        )
        raise ExecStartError(f"error dialing backend: proxy error from {text}", 500, "")
    return host


async def run_in_pod(
    shell: Shell, streams: Streams, pod: KubeObject, container: str, command: list[str]
) -> int:
    """Run a command in the named container, or the first one, and return its exit status.

    Raise ExecStartError if the command cannot be started.
    """
    namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
    container = container or pod["spec"]["containers"][0]["name"]
    host = require_container_host(shell.world, pod, container)
    if pod.get("status", {}).get("phase") in ("Succeeded", "Failed"):
        raise container_not_found_error(container)
    line = " ".join(command)
    pod_key = f"{namespace}/{name}"
    for reply in shell.world.replies:
        if reply.matches_pod_command(pod_key, line):
            await reply.consume_and_wait()
            streams.out += reply.stdout * reply.repeat
            streams.err += reply.stderr * reply.repeat
            return reply.rc
    image = find_image(containers.get_container_spec(pod, container)["image"])
    if image is None:
        shell.session.unsupported.append(f"exec in {pod_key}: {line}")
        raise _executable_not_found_error(command[0])
    # The lab's files are owned by names, so `nobody` stands for every user other than root.
    user = "nobody" if containers.get_container_user_id(pod, container) else "root"
    variables = containers.build_pod_environment(shell.world, pod)
    pod_shell = shell.fork(user=user, variables=variables, name="sh")
    function = image.container_programs.get(command[0].rpartition("/")[2])
    if function is not None:
        pod_shell.host = host
        return await _run_simulated_program(
            Invocation(pod_shell, tuple(command), streams), pod, function
        )
    pod_shell.host = shell.world.containers.get_or_create(shell.world, pod, container).host
    pod_shell.cwd = "/"
    path = pod_shell.find_executable(command[0])
    if path is None:
        raise _executable_not_found_error(command[0])
    try:
        return await pod_shell.execute_path(path, command, streams)
    except ShellExitError as shell_exit:
        return shell_exit.rc


async def in_pod(call: Invocation) -> int:
    """Run a program that exists only in containers, when a container's shell calls it."""
    world, pod_key = call.world, call.host.pod
    assert pod_key is not None
    pod = world.objects.get("Pod", *pod_key)
    if pod is None:
        # The process was killed together with its pod.
        return 137
    images = (find_image(spec["image"]) for spec in pod["spec"]["containers"])
    image = next(image for image in images if image and call.name in image.container_programs)
    pod_shell = call.shell.fork()
    pod_shell.host = find_pod_host(world, pod) or pod_shell.host
    return await _run_simulated_program(
        Invocation(pod_shell, call.argv, call.streams), pod, image.container_programs[call.name]
    )


async def _run_simulated_program(call: Invocation, pod: KubeObject, function_path: str) -> int:
    """Import the function at this dotted path below `components` and run it for the pod."""
    module, _, attribute = function_path.rpartition(".")
    program = getattr(import_module(f"rke2_acceptance.lab.components.{module}"), attribute)
    return await call.run(lambda invocation: program(invocation, pod))


async def run_kubectl_exec(
    call: Invocation, pod: KubeObject, container: str, command: list[str]
) -> int:
    """Run the command of `kubectl exec` in the pod and report errors as kubectl does."""
    try:
        rc = await run_in_pod(call.shell, call.streams, pod, container, command)
    except ExecStartError as error:
        server = "Error from server" + (f" ({error.reason})" if error.reason else "")
        return call.fail(f"{'error' if error.code is None else server}: {error}")
    if rc:
        call.print_error(f"command terminated with exit code {rc}")
    return rc


def _executable_not_found_error(program: str) -> ExecStartError:
    """Return the error that `kubectl exec` reports when a container lacks the program."""
    return ExecStartError(
        "Internal error occurred: Internal error occurred: error executing command in "
        "container: failed to exec in container: failed to start exec: OCI runtime exec failed: "
        f'exec failed: unable to start container process: exec: "{program}": executable file not '
        "found in $PATH"
    )


async def run_bind_nslookup(call: Invocation, pod: KubeObject) -> int:
    """Simulate BIND's `nslookup NAME`, which uses the search list and queries only IPv4."""
    if not _contact_dns_server(call, "#"):
        return 1
    (name,) = call.arguments
    resolved = networking.resolve_name_in_pod(call.world, pod, name)
    return _print_addresses(call, *resolved) if resolved else _print_addresses(call, name, None)


async def run_busybox_nslookup(call: Invocation, pod: KubeObject) -> int:
    """Simulate busybox's `nslookup NAME`, which ignores the search list for dotted names."""
    if any(word.startswith("-timeout=") for word in call.arguments):
        return await query_name_server(call, pod)
    if not _contact_dns_server(call, ":"):
        return 1
    (name,) = call.arguments
    candidates = (
        [name]
        if "." in name
        else [f"{name}.{domain}" for domain in networking.get_dns_search_domains(call.world, pod)]
    )
    return max(
        _print_addresses(
            call, candidate, networking.find_service_addresses(call.world, candidate, ipv6=ipv6)
        )
        for ipv6 in (False, True)
        for candidate in candidates
    )


def _contact_dns_server(call: Invocation, port_separator: str) -> bool:
    """Print the DNS server's address or a timeout, and return whether CoreDNS is available."""
    if len(call.arguments) != 1 or call.arguments[0].startswith("-"):
        raise UsageError(
            f"nslookup: the lab supports only one name without options, not {call.arguments}"
        )
    is_available = networking.is_coredns_available(call.world)
    address = call.world.layout.cluster_dns_ip
    server = f"Server:\t\t{address}\nAddress:\t{address}{port_separator}53\n"
    call.print_lines(
        server if is_available else ";; connection timed out; no servers could be reached\n"
    )
    return is_available


def _print_addresses(call: Invocation, name: str, addresses: Iterable[str] | None) -> int:
    """Print the addresses, or NXDOMAIN for None, and return the exit status."""
    if addresses is None:
        call.print_lines(f"** server can't find {name}: NXDOMAIN\n")
        return 1
    call.print_lines("".join(f"Name:\t{name}\nAddress: {address}\n" for address in addresses))
    return 0


async def run_busybox_wget(call: Invocation, pod: KubeObject) -> int:
    """Simulate `wget -qO- [-T SECONDS] URL…`, which ends at the first error."""
    options = call.parse_options(
        "-q|--quiet --spider", "-O|--output-document -T|--timeout -Y", UNRECOGNIZED_OPTION_TEMPLATE
    )
    for url in options.positional or [""]:
        if status := await _download(call, pod, options, urlsplit(url)):
            return status
    return 0


async def _download(
    call: Invocation, pod: KubeObject, options: ParsedOptions, url: SplitResult
) -> int:
    """Print the page at one URL or an error, and return wget's exit status."""
    downloads = "--spider" not in options
    store = call.world.objects
    to_file = downloads and options.get("-O") not in {"-", "/dev/null"}
    if url.scheme != "http" or not url.hostname or to_file:
        raise UsageError(f"wget: the lab supports only `-O- http://HOST`, not {call.arguments}")
    try:
        address = str(ipaddress.ip_address(url.hostname))
    except ValueError:
        if not networking.is_coredns_available(call.world) or not (
            resolved := networking.resolve_name_in_pod(call.world, pod, url.hostname)
        ):
            return call.fail(f"wget: bad address '{url.netloc}'")
        address = resolved[1][0]
    connection = networking.connect_from_pod(
        call.world, store, pod, address, url.port or 80, path=url.path or "/"
    )
    if connection.error:
        return call.fail(f"wget: server returned error: {connection.error}")
    if connection.outcome is PodConnectionOutcome.SERVED:
        call.write(connection.content if downloads and options.get("-O") == "-" else "")
        return 0
    if connection.outcome is PodConnectionOutcome.REFUSED:
        return call.fail(f"wget: can't connect to remote host ({address}): Connection refused")
    await asyncio.sleep(float(options.get("-T") or _DEFAULT_TIMEOUT_SECONDS) * TIME_SCALE)
    return call.fail("wget: download timed out")
