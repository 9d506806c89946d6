"""The client that sends requests to real hosts in parallel, with short commands in bundles."""

import contextlib
import queue
import re
import ssl
import threading
from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from itertools import zip_longest
from typing import Final

from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.queries.deadline import Deadline, Stopwatch
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.free_text import note_free_text
from rke2_acceptance.cluster.queries.preamble import BUNDLED_COMMAND_SUFFIX, EXIT_STATUS_MARKER
from rke2_acceptance.cluster.queries.requests import (
    KUBERNETES,
    WORKSTATION,
    ApiGet,
    CommandResult,
    ConnectionRejected,
    HostCommand,
    HttpResponse,
    NoResponse,
    Request,
    Result,
    TcpConnected,
    TcpProbe,
    WithheldOutput,
    is_short_lived,
)
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.cluster.transport import workstation
from rke2_acceptance.cluster.transport.adaptation import adapt_request
from rke2_acceptance.cluster.transport.errors import (
    ChannelRefusedError,
    CommandTimeoutError,
    TransportError,
    build_command_error,
    build_error_finding,
    do_nothing,
)
from rke2_acceptance.cluster.transport.kube.api_transport import KubeTransport
from rke2_acceptance.cluster.transport.secret_commands import (
    discard_output,
    withhold_secret_body,
    withhold_secret_output,
)
from rke2_acceptance.cluster.transport.ssh.channel import LOGIN_NOISE_WARNING
from rke2_acceptance.cluster.transport.ssh.sudo import uses_sudo
from rke2_acceptance.cluster.transport.streaming import stream_command, wait_for_queue_item
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_first_names, format_omitted
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport

_EXIT_STATUS_PATTERN: Final = re.compile(EXIT_STATUS_MARKER.encode() + rb"(\d{1,3})\n")

_TIMED_OUT: Final = -1
"""The exit status of a bundle that has only the output from before its timeout."""

_MAX_THREADS = 48
"""The most requests in progress at once. A timeout starts when its request does."""
_MAX_EARLY_LOGINS: Final = 16


def _can_bundle(request: HostCommand) -> bool:
    """Return whether the command may be sent together with others.

    A command that waits for the API could make the whole bundle time out. Commands with a
    short-lived secret or with input are also sent separately.
    """
    waits_for_api = re.search("kubeconfig|secrets-encrypt|cilium", request.command, re.IGNORECASE)
    return not (waits_for_api or is_short_lived(request) or request.stdin)


def _bundle_commands(requests: Sequence[HostCommand]) -> HostCommand:
    """Return one command that runs adapted requests in order, with twice their longest timeout."""
    command = "".join(request.command + BUNDLED_COMMAND_SUFFIX for request in requests)
    limit = 2 * max(request.limit for request in requests)
    has_secret = any(request.secret for request in requests)
    is_private = any(request.is_private for request in requests)
    host = requests[0].host
    return HostCommand(host, command, limit, has_secret, is_literal=True, is_private=is_private)


@without_traceback
def _split_bundle_result(result: Result, requests: Sequence[HostCommand]) -> dict[Request, Result]:
    """Return the result of each request in a bundle.

    A request without a result is sent again on its own. That applies to all of them if the outputs
    cannot be separated, and to those after a command that has timed out.
    """
    if isinstance(result, NoResponse):
        return {request: replace(result, request=request) for request in requests}
    assert isinstance(result, CommandResult)
    stdout_parts, stderr_parts = (
        _EXIT_STATUS_PATTERN.split(result.stdout),
        _EXIT_STATUS_PATTERN.split(result.stderr),
    )
    counts = {len(stdout_parts) // 2, len(stderr_parts) // 2}
    is_incomplete = result.rc == _TIMED_OUT and max(counts) <= len(requests)
    if result.cut or not (is_incomplete or counts == {len(requests)}):
        return {}
    finished = requests[: min(counts)]
    results: dict[Request, Result] = {
        request: replace(result, request=request, rc=int(rc), stdout=stdout, stderr=stderr)
        for request, stdout, rc, stderr in zip(
            finished, stdout_parts[::2], stdout_parts[1::2], stderr_parts[::2], strict=False
        )
    }
    for slow in requests[len(finished) :][:1]:
        assert isinstance(result.request, HostCommand)
        problem = f"timed out after {format_timeout(result.request.limit)}"
        reason = build_command_error(slow, problem).finding.copy_with(shows=FindingCode.TIMED_OUT)
        # A host on which nothing finishes would make each of the other commands wait again.
        for request in [slow] if finished else requests:
            results[request] = NoResponse(request, reason, result.at, result.seconds)
    return results


class RemoteClient:
    """The `Client` for real hosts.

    Results, including failures, are cached until `clear_cache`. Most secret results are cached only
    until the gate that used them ends, and `pop_evidence` returns all with their content replaced.

    `progress` is called from several threads with short status messages; drills set `quiet` to
    suppress those about requests. `register_secret` is called with key material that must be
    redacted wherever it appears. `on_send` is called with the requests that are about to be sent,
    in the thread that sends them.
    """

    on_send: Callable[[Sequence[Request]], object] = staticmethod(do_nothing)

    def __init__(
        self,
        cluster: Cluster,
        bastion: BastionTransport,
        *,
        progress: Callable[[str], object] = do_nothing,
        register_secret: Callable[[str], object] = do_nothing,
    ) -> None:
        self.cluster = cluster
        self.bastion = bastion
        self.quiet = False
        self._kube = self._create_kube_transport(register_secret)
        bastion.show_progress = progress
        bastion.get_cluster_ca = lambda: self._kube.rke2_yaml.load()[0].authority
        self._cache: dict[Request, Result] = {}
        self._evidence: dict[tuple[Request, datetime], Result] = {}
        self.inconclusive_requests: dict[Request, str] = {}
        self._hosts_with_login_noise: set[str] = set()

    def send(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Return the result of each request, sending those that are not cached in parallel.

        Ctrl-C terminates the running commands and leaves the connections usable.
        """
        missing = [request for request in dict.fromkeys(requests) if request not in self._cache]
        if missing:
            self._show_destinations(list(dict.fromkeys(map(_get_destination, missing))))
            self.on_send(missing)
            self._cache.update(self._send_in_parallel(missing))
        results = {request: self._cache[request] for request in requests}
        for request, result in results.items():
            if credential_result := self._get_credential_result(request):
                self.record_evidence(credential_result)
            self.record_evidence(result)
        return results

    def start_login(self, *, needs_api: bool = False) -> None:
        """Begin logging in to the admin host, so that the login overlaps with building a batch.

        With `needs_api`, the API's credential is read too. A failure is not raised here, because
        the first request reports it.
        """
        self.bastion.load_credentials()

        def log_in() -> None:
            with contextlib.suppress(TransportError):
                host = self.bastion.get_host(self.cluster.admin_host)
                host.get_connection(Deadline(self.cluster.limits.connect))
                if needs_api:
                    self._kube.kubeconfig.load()

        threading.Thread(target=log_in, name="start-login", daemon=True).start()

    def start_host_logins(self, names: Sequence[str]) -> None:
        """Begin logging in to these hosts in parallel. Their first requests report any failure."""
        self.bastion.load_credentials()
        waiting = deque(names)

        def log_in() -> None:
            with contextlib.suppress(IndexError):
                while name := waiting.popleft():
                    deadline = Deadline(self.cluster.limits.connect)
                    with contextlib.suppress(TransportError):
                        self.bastion.get_host(name).get_connection(deadline)

        for _ in names[:_MAX_EARLY_LOGINS]:
            threading.Thread(target=log_in, name="start-login", daemon=True).start()

    def read_ahead(self, request: HostCommand, next_hosts: Sequence[str]) -> None:
        """Cache the command's result on its own host, and on those next hosts that answer."""
        copies = (replace(request, host=host) for host in next_hosts)
        missing = [copy for copy in copies if copy not in self._cache]
        for sent, result in self._send_in_parallel([request, *missing]):
            if sent == request or isinstance(result, CommandResult):
                self._cache[sent] = result

    def prefetch(self, requests: Sequence[Request]) -> None:
        """Fill the cache, bundling the short commands for each host into one."""
        self.on_send(requests)
        commands_by_host: dict[tuple[str, bool], list[HostCommand]] = {}
        unbundled = []
        for request in dict.fromkeys(requests):
            if request in self._cache:
                continue
            if isinstance(request, HostCommand) and _can_bundle(request):
                # With a password, a bundle that uses sudo runs as root as a whole.
                runs_as_root = self.bastion.sudo_password is not None and uses_sudo(request)
                commands_by_host.setdefault((request.host, runs_as_root), []).append(request)
            else:
                unbundled.append(request)
        adapted = {
            request: adapt_request(self.cluster, request)
            for commands in commands_by_host.values()
            for request in commands
        }
        bundles = {
            _bundle_commands([adapted[request] for request in commands]): commands
            for commands in commands_by_host.values()
        }
        self._cache.update(self._send_in_parallel([*unbundled, *bundles], show_progress=True))
        for bundle, parts in bundles.items():
            results = _split_bundle_result(self._cache.pop(bundle), [adapted[p] for p in parts])
            answered = (part for part in parts if adapted[part] in results)
            self._cache |= {part: results[adapted[part]] for part in answered}

    def extend(self, cluster: Cluster) -> None:
        """Switch to a fuller description of the same cluster, as discovery learns more.

        The connections and the API's credential are kept, and so are the cached results, except
        those of hosts whose description changed. No request may be in progress.
        """
        unchanged = {node.name for node in set(self.cluster.nodes) & set(cluster.nodes)}
        self._cache = {
            request: result
            for request, result in self._cache.items()
            if (
                request.host in unchanged
                if isinstance(request, HostCommand)
                else not isinstance(result, ConnectionRejected | NoResponse)
            )
        }
        self.cluster = cluster
        self.bastion.extend(cluster)
        self._kube.extend(cluster)

    @contextlib.contextmanager
    def allow_parallel_requests(self, count: int) -> Iterator[None]:
        """Allow this many concurrent commands, and as many API requests, during the block."""
        try:
            self.bastion.set_parallel_commands(count)
            self._kube.set_parallel_requests(count)
            yield
        finally:
            self.bastion.set_parallel_commands(self.cluster.limits.parallel_commands)
            self._kube.set_parallel_requests(self.cluster.limits.parallel_commands)

    def move_tunnels_from(self, node_name: str) -> str:
        """Make API requests and probes independent of a node, and return the tunnels' origin.

        Raises:
            TransportError: No other host can be reached without that node.
        """
        self.bastion.load_credentials()
        origin = self.bastion.move_tunnels_from(node_name)
        self._kube.reset_connections()
        return origin

    def refresh(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Discard the cached results of these requests and send them again."""
        self.discard(requests)
        return self.send(requests)

    def get_cached(self, request: Request) -> Result | None:
        """Return the cached result of the request, without making it evidence."""
        return self._cache.get(request)

    def discard(self, requests: Sequence[Request]) -> None:
        """Discard the cached results of these requests, and allow reconnecting to their hosts."""
        if not requests:
            return
        for request in requests:
            self._cache.pop(request, None)
        self._kube.kubeconfig.invalidate_if_failed()
        if self._kube.kubeconfig_request in requests:
            self._kube.kubeconfig.invalidate()
        self.bastion.allow_reconnect(set(map(_get_destination, requests)))

    def send_uncached(self, request: Request) -> Result:
        """Send one request without using the cache or recording evidence.

        The `host` and `kube` fixtures use this. It is thread-safe.
        """
        self.on_send([request])
        self.inconclusive_requests.pop(request, None)
        self._kube.kubeconfig.invalidate_if_failed()
        self.bastion.allow_reconnect({_get_destination(request)})
        return dict(self._send_in_parallel([request]))[request]

    def record_inconclusive(self, request: Request, reason: str) -> InconclusiveError:
        """Record that the request was inconclusive, and return the exception to raise.

        The request stays in `inconclusive_requests` even if the test catches the exception.
        """
        self.inconclusive_requests[request] = reason
        return InconclusiveError(reason)

    def stream(self, request: HostCommand, on_line: Callable[[str | None], None]) -> Result:
        """Run a long command without using the cache, and call `on_line` for each line.

        `on_line` is called with None while there is no output. If the command is interrupted or
        its connection is lost, its output so far is still recorded as evidence.
        """
        self.on_send([request])
        self.bastion.load_credentials()
        stopwatch, output = Stopwatch(), bytearray()
        max_bytes = 0 if request.secret else self.bastion.cluster.limits.read_cap_bytes

        def keep_line(line: str | None) -> None:
            if line is not None and len(output) < max_bytes:
                output.extend(f"{line}\n".encode())
            on_line(line)

        try:
            result = stream_command(self.bastion, request, keep_line)
        except BaseException:
            reason = "it was interrupted"
            self.record_evidence(NoResponse(request, reason, *stopwatch.read(), bytes(output)))
            raise
        if isinstance(result, NoResponse):
            result = replace(result, stdout=bytes(output))
        self.record_evidence(result)
        return result

    def download(self, request: HostCommand, on_data: Callable[[bytes], None]) -> Result:
        """Run a command, and pass its output of any size to `on_data` instead of keeping it."""
        self.on_send([request])
        self.bastion.load_credentials()
        stopwatch = Stopwatch()
        result: Result
        try:
            result = self.bastion.get_host(request.host).run(request, on_stdout=on_data)
        except TransportError as error:
            result = NoResponse(
                request, build_error_finding(error, request.host), *stopwatch.read()
            )
        else:
            size = len(result.stdout) + result.cut
            placeholder = f"({size} bytes, which are not recorded)"
            result = replace(result, stdout=WithheldOutput(placeholder.encode(), size), cut=0)
        self._evidence[result.request, result.at] = result
        return result

    def record_evidence(self, result: Result) -> None:
        """Record a result as evidence, replacing secret output with a placeholder.

        Results obtained through testinfra are also recorded here.
        """
        key = (result.request, result.at)
        if key in self._evidence:
            return
        note_free_text(result)
        if isinstance(result, CommandResult):
            result = withhold_secret_output(result)
        elif isinstance(result, HttpResponse):
            result = withhold_secret_body(result)
        self._evidence[key] = result

    def drop_repeated_evidence(self) -> None:
        """Keep only the first and the latest result of each request, as the log does."""
        keys = list(self._evidence)
        first, latest = dict(reversed(keys)), dict(keys)
        for request, at in keys:
            if at not in {first[request], latest[request]}:
                del self._evidence[request, at]

    def pop_evidence(self) -> list[Result]:
        """Return and clear the results used since the last call, in order of first use."""
        used, self._evidence = self._evidence, {}
        self.inconclusive_requests.clear()
        for request, _ in used:
            if is_short_lived(request):
                self._cache.pop(request, None)
        return list(used.values())

    def list_login_noise_warnings(self) -> list[str]:
        """Return a warning that names the hosts whose login shell prints text, if any do."""
        names = sorted(self._hosts_with_login_noise)
        hosts = format_first_names(names, 3)
        return [f"{hosts}: {LOGIN_NOISE_WARNING}"] if names else []

    def get_api_ssl_context(self) -> ssl.SSLContext:
        """Return the TLS context with the admin certificate, for long-lived API connections."""
        return self._kube.rke2_yaml.get_ssl_context()

    def clear_cache(self) -> None:
        """Discard all cached results, and allow reconnecting to hosts that failed."""
        self._cache.clear()
        self._kube.reset_connections()
        self.bastion.allow_reconnect()

    def close(self) -> None:
        """Close every connection."""
        self.bastion.close()

    def _create_kube_transport(self, register_secret: Callable[[str], object], /) -> KubeTransport:
        """Return the transport for the requests to the Kubernetes API."""
        return KubeTransport(self.cluster, self.bastion, register_secret)

    def _show_destinations(self, names: Collection[str]) -> None:
        """Show the hosts whose answers are awaited."""
        if not self.quiet:
            more = f" and {format_omitted(len(names) - 1)}" if len(names) > 1 else ""
            self.bastion.show_progress(f"querying {next(iter(names))}{more}")

    def _send_in_parallel(
        self, requests: Sequence[Request], *, show_progress: bool = False
    ) -> Iterator[tuple[Request, Result]]:
        """Send the requests from a pool of threads, and yield each with its result."""
        self.bastion.load_credentials()
        results: queue.SimpleQueue[tuple[Request, Result | Exception]] = queue.SimpleQueue()
        interruptions = self.bastion.interruptions
        by_host: dict[str, list[Request]] = {}
        for request in requests:
            by_host.setdefault(_get_destination(request), []).append(request)
        # Alternate between hosts, so that an unresponsive one cannot occupy every thread.
        waiting = deque(
            request for row in zip_longest(*by_host.values()) for request in row if request
        )

        def work() -> None:
            with contextlib.suppress(IndexError):
                while request := waiting.popleft():
                    try:
                        results.put((request, self._send_one(request, interruptions)))
                    except Exception as error:
                        # The calling thread raises it.
                        results.put((request, error))

        try:
            for _ in requests[:_MAX_THREADS]:
                # An executor is avoided because its threads would block the interpreter's exit.
                threading.Thread(target=work, name="send-request", daemon=True).start()
            outcomes = []
            unanswered = {host: len(sent) for host, sent in by_host.items()}
            while unanswered:
                if show_progress and results.empty():
                    self._show_destinations(unanswered)
                request, outcome = wait_for_queue_item(results)
                outcomes.append((request, outcome))
                host = _get_destination(request)
                unanswered[host] -= 1
                if not unanswered[host]:
                    del unanswered[host]
        except BaseException:
            waiting.clear()
            self.bastion.interrupt()
            self._kube.interrupt()
            raise
        for request, outcome in outcomes:
            if isinstance(outcome, Exception):
                raise outcome
            yield request, outcome

    def _send_one(self, request: Request, interruptions: int) -> Result:
        """Send a request of any kind, and return `NoResponse` if the transport fails."""
        stopwatch = Stopwatch()
        try:
            if request == self._kube.kubeconfig_request:
                return self._kube.kubeconfig.read_file()
            if isinstance(request, HostCommand):
                return self._run_command(request, interruptions)
            if isinstance(request, TcpProbe):
                return self._probe_tcp(request, stopwatch)
            return self._kube.send(request, interruptions)
        except TransportError as error:
            if (
                isinstance(error, CommandTimeoutError)
                and isinstance(request, HostCommand)
                and request.command.endswith(BUNDLED_COMMAND_SUFFIX)
            ):
                return CommandResult(request, _TIMED_OUT, *error.output, *stopwatch.read())
            return NoResponse(
                request, build_error_finding(error, _get_destination(request)), *stopwatch.read()
            )

    def _run_command(self, request: HostCommand, interruptions: int) -> CommandResult:
        """Run a command locally or over SSH, and note hosts whose login prints extra output."""
        if request.host == WORKSTATION:
            return workstation.run_local_command(request, self.cluster.limits.read_cap_bytes)
        result = self.bastion.get_host(request.host).run(request, interruptions)
        if result.login_noise:
            self._hosts_with_login_noise.add(request.host)
        return discard_output(result) if request.is_status_only else result

    def _probe_tcp(
        self, request: TcpProbe, stopwatch: Stopwatch
    ) -> TcpConnected | ConnectionRejected:
        """Test whether the admin host can open a TCP connection to the address and port."""
        self.bastion.connect_tunnel_origin()
        try:
            self.bastion.open_tunnel(request.address, request.port, request.limit).close()
        except ChannelRefusedError as refusal:
            return ConnectionRejected(request, str(refusal), *stopwatch.read())
        return TcpConnected(request, *stopwatch.read())

    def _get_credential_result(self, request: Request) -> CommandResult | None:
        """Return the result of reading the kubeconfig that an API request used, or None."""
        if isinstance(request, HostCommand | TcpProbe):
            return None
        return (
            self._kube.rke2_yaml if isinstance(request, ApiGet) else self._kube.kubeconfig
        ).file_result


def _get_destination(request: Request) -> str:
    """Return the host name or address that the request goes to, or `KUBERNETES`."""
    if isinstance(request, HostCommand):
        return request.host
    return request.address if isinstance(request, ApiGet | TcpProbe) else KUBERNETES
