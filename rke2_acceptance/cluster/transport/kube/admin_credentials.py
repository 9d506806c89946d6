"""Reads the credentials for the Kubernetes API from the cluster's hosts, into memory only."""

import ssl
import threading
from collections.abc import Callable
from contextlib import suppress

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Hint
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    build_sudo_password_hint,
    is_sudo_password_required,
)
from rke2_acceptance.cluster.transport.adaptation import adapt_command
from rke2_acceptance.cluster.transport.errors import (
    TransportError,
    build_error_finding,
    to_printable_line,
)
from rke2_acceptance.cluster.transport.kube import bastion_kubeconfig, kubeconfig
from rke2_acceptance.cluster.transport.routes import list_credential_hosts
lazy from rke2_acceptance.cluster.queries.requests import CommandResult
lazy from rke2_acceptance.cluster.transport.kube.kubeconfig import AdminCertificate
lazy from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport


class CachedCredential:
    """An admin certificate on a host, which is read on first use. Failures are cached too.

    Attributes:
        file_result: The result of reading the file, with its content; None until it is read.
        where: The file's `host:path`, once it has been loaded.
    """

    def __init__(
        self,
        bastion: BastionTransport,
        fetch: Callable[[], CommandResult],
        parse: Callable[[CommandResult], AdminCertificate],
    ) -> None:
        self.file_result: CommandResult | None = None
        self.where = ""
        self._bastion, self._fetch, self._parse = bastion, fetch, parse
        self._lock = threading.RLock()
        self._loaded: tuple[AdminCertificate, ssl.SSLContext] | None = None
        self._failure = ""

    def read_file(self) -> CommandResult:
        """Return the result of reading the file, whether or not its content is usable."""
        with self._lock:
            self.file_result = self.file_result or self._fetch()
            return self.file_result

    def get_ssl_context(self) -> ssl.SSLContext:
        """Return a TLS context that uses the certificate, or raise `TransportError`."""
        return self.load()[1]

    def load(self) -> tuple[AdminCertificate, ssl.SSLContext]:
        """Return the certificate and a TLS context that uses it.

        Raises:
            TransportError: The certificate cannot be loaded, or no server would accept it.
        """
        with self._lock:
            if self._failure:
                raise TransportError(self._failure)
            interruptions = self._bastion.interruptions
            try:
                if self._loaded is None:
                    admin = self._parse(self.read_file())
                    self._loaded, self.where = (admin, admin.create_ssl_context()), admin.where
                admin, context = self._loaded
                admin.require_valid_now()
            except TransportError as error:
                reason = str(error)
                if self.file_result:
                    host = self.file_result.request.host
                    reason = build_error_finding(
                        error, host, f"the kubeconfig on {host} cannot be used"
                    )
                # An interrupted read says nothing about the file, and recovery must read it again.
                if self._bastion.interruptions == interruptions:
                    self._failure = reason
                raise TransportError(reason) from None
            return admin, context

    def invalidate_if_failed(self) -> None:
        """Clear the cache if the file could not be read or used."""
        with self._lock:
            if self._failure:
                self.invalidate()

    def invalidate(self) -> None:
        """Clear the cache, so that the file is read again on next use."""
        with self._lock:
            self.file_result, self._loaded, self._failure = None, None, ""


def create_rke2_yaml_credential(
    transport: BastionTransport, register_secret: Callable[[str], object]
) -> CachedCredential:
    """Return the credential in the rke2.yaml of the first server that can provide it."""

    def fetch() -> CommandResult:
        cluster = transport.cluster
        failures: list[CommandResult | TransportError] = []
        for host in list_credential_hosts(cluster):
            command, limit = kubeconfig.READ_RKE2_YAML_COMMAND, cluster.limits.command
            request = HostCommand(host, command, limit, secret=True)
            try:
                result = transport.get_host(host).run(request, reads_ca=True)
            except TransportError as error:
                failures.append(error)
            else:
                if result.rc == 0:
                    return result
                failures.append(result)
        if isinstance(failures[0], TransportError):
            raise failures[0]
        return failures[0]

    def parse(result: CommandResult) -> AdminCertificate:
        host, cluster = result.request.host, transport.cluster
        path = adapt_command(cluster, host, kubeconfig.RKE2_YAML_PATH)
        if result.rc != 0:
            observed = f"{path} cannot be read"
            listing = adapt_command(cluster, host, f"sudo -n ls -l {kubeconfig.RKE2_YAML_PATH}")
            hint: Hint = Diagnose(f"on {host}: {listing}")
            if is_sudo_password_required(result):
                observed = "sudo requires a password"
                hint = build_sudo_password_hint(transport.get_peer(host).user)
            detail = (
                f"`{result.request.command}` exited with status {result.rc}: "
                f"{to_printable_line(result.stderr_text)}"
            )
            raise TransportError(
                Finding(observed).copy_with(obstacle=observed),
                detail,
                where=host,
                hint=hint,
                cause=f"{host}: {observed}",
                may_be_effect="No such file" in result.stderr_text,
            )
        admin = kubeconfig.AdminCertificate.from_rke2_yaml(result.stdout, host, path)
        register_secret(admin.key)
        return admin

    return CachedCredential(transport, fetch, parse)


def create_kubeconfig_credential(
    transport: BastionTransport, request: HostCommand, register_secret: Callable[[str], object]
) -> CachedCredential:
    """Return the credential in the kubeconfig that the inventory names on the admin host."""

    def fetch() -> CommandResult:
        result = transport.get_host(request.host).run(request)
        with suppress(TransportError):
            register_secret(bastion_kubeconfig.Kubeconfig.from_result(result).admin.key)
        return result

    def parse(result: CommandResult) -> AdminCertificate:
        cluster = transport.cluster
        config = bastion_kubeconfig.Kubeconfig.from_result(result, cluster)
        # Requests go to the API endpoint whatever the file says; only the runbook prescribes it.
        url = bastion_kubeconfig.get_api_server_url(cluster)
        config.require_usable(url if cluster.has(Part.RUNBOOK_SITE) else None)
        return config.admin

    return CachedCredential(transport, fetch, parse)
