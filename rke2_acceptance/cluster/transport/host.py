"""testinfra's `Host` and its modules, changed so that a failed query never reads as a "no"."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from functools import wraps
from typing import Any, Final

from testinfra.backend import parse_hostspec
from testinfra.host import Host
from testinfra.modules.file import GNUFile
from testinfra.modules.process import PosixProcess
from testinfra.modules.service import SystemdService
from testinfra.modules.socket import LinuxSocketSS
lazy from testinfra.backend.base import CommandResult

from rke2_acceptance.cluster.queries.findings import NO_HINT, Finding, Fix
from rke2_acceptance.cluster.queries.host.files import read_file_stat
from rke2_acceptance.cluster.queries.requests import WORKSTATION, HostCommand
from rke2_acceptance.cluster.queries.user_code import is_user_test_running
from rke2_acceptance.cluster.transport.backend import BastionBackend
from rke2_acceptance.cluster.transport.errors import (
    CommandFailedError,
    TransportError,
    build_command_error,
    to_printable_line,
)
from rke2_acceptance.cluster.transport.hostspecs import HostResolver, HostTarget, UnknownHostError
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
lazy from rke2_acceptance.cluster.transport.gate_reader import GetGateReader
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient

# For each module: the property that says whether the object exists, and the members that need it.
_MEMBERS_REQUIRING_EXISTENCE: Final = {
    "file": (
        "exists",
        (
            "user uid group gid mode mtime size inode md5sum sha256sum content content_string "
            "contains listdir linked_to"
        ),
    ),
    "user": (
        "exists",
        (
            "uid gid group gids groups home shell gecos password password_max_days "
            "password_min_days expiration_date"
        ),
    ),
    "group": ("exists", "gid"),
    "mount_point": ("exists", "filesystem device options"),
    "interface": ("exists", "speed addresses link routes"),
    "package": ("is_installed", "version release"),
    "service": ("exists", "is_running is_enabled"),
}


class NotFoundError(CheckFailedError, RuntimeError):
    """The host says that the object does not exist. testinfra raises either of the base classes."""


def _unexpected_exit_error(result: CommandResult) -> TransportError:
    """Return the exception for a command whose exit code means neither yes nor no."""
    stderr = result.stderr_bytes.decode(errors="replace").strip()
    denied = "denied" in stderr or "not permitted" in stderr
    hint = Fix("run it inside `with host.sudo():`") if denied else NO_HINT
    host, command = result.backend.hostname, result.command.decode()
    request = HostCommand(host, command, 0, is_from_test=True, is_private=is_user_test_running())
    error = build_command_error(
        request, f"exited with status {result.rc}", to_printable_line(stderr), hint=hint
    )
    return error if denied else CommandFailedError(error.finding)


def _patch_testinfra_module(name: str, module: Any) -> Any:
    """Return the module of that name, changed to raise `NotFoundError` for a missing object."""
    if name in _SINGLETON_MODULES:
        return type(name, (_SINGLETON_MODULES[name], type(module)), {})()
    if name not in _MEMBERS_REQUIRING_EXISTENCE:
        return module
    exists, member_names = _MEMBERS_REQUIRING_EXISTENCE[name]
    members: dict[str, object] = {}
    for member_name in member_names.split():
        member = getattr(module, member_name, None)
        if isinstance(member, property) and member.fget:
            members[member_name] = property(_wrap_with_existence_check(member.fget, name, exists))
        elif member:
            members[member_name] = _wrap_with_existence_check(member, name, exists)
    return type(name, (module,), members)


def _wrap_with_existence_check(
    query: Callable[..., Any], kind: str, exists_property: str
) -> Callable[..., Any]:
    """Wrap a query so that it raises `NotFoundError` if it fails on a missing object."""

    @wraps(query)
    def wrapper(self: Any, *args: Any, **kwargs: Any) -> Any:
        try:
            return query(self, *args, **kwargs)
        except (CommandFailedError, AssertionError, LookupError, RuntimeError, ValueError) as error:
            if not getattr(self, exists_property):
                name = getattr(self, "path", None) or self.name
                raise _build_not_found_error(self, f"the {kind.replace('_', ' ')} {name}") from None
            if isinstance(error, CommandFailedError):
                # The module's own query failed, which says nothing about the test's claim.
                raise InconclusiveError(error.finding) from None
            raise

    return wrapper


def _build_not_found_error(module: Any, description: str) -> NotFoundError:
    """Return the error that the described item does not exist on a testinfra host."""
    observed = f"{to_printable_line(description)} does not exist"
    return NotFoundError(Finding(observed, where=module._host.backend.hostname))


class _Process:
    def get(self: Any, **filters: object) -> Any:
        """Return the only process that matches, or raise `NotFoundError`."""
        processes = self.filter(**filters)
        description = ", ".join(f"{name}={value}" for name, value in filters.items())
        if not processes:
            raise _build_not_found_error(self, f"a process with {description}")
        if len(processes) > 1:
            observed = f"{len(processes)} processes have {description}"
            raise NotFoundError(
                Finding(
                    observed, where=self._host.backend.hostname, expected="expected exactly one"
                )
            )
        return processes[0]


class _Sysctl:
    def check_output(self: Any, command: str, program: str, name: str) -> str:
        """Return the value of a kernel parameter, or raise `NotFoundError` if there is none."""
        result = self.run(command, program, name)
        if result.rc and b"No such file or directory" in result.stderr_bytes:
            raise _build_not_found_error(self, f"the kernel parameter {name}")
        # Without permission, some versions of sysctl print an error and still exit with 0.
        if result.rc or (result.stderr_bytes and not result.stdout_bytes):
            raise InconclusiveError(_unexpected_exit_error(result).finding)
        return str(result.stdout.rstrip("\r\n"))


def _stat_property(name: str) -> property:
    """Return testinfra's file property, changed so that in a gate it shares a `stat` with others.

    A command for each property would add many seconds to a gate on 100 nodes. Each value is used
    only once, so a test that polls a property still sees it change.
    """

    def get_value(file: _File) -> object:
        if file._host.backend.get_reader():
            if name not in file.unused_values:
                file.unused_values = _read_stat_values(file)
            if name in file.unused_values:
                return file.unused_values.pop(name)
        return getattr(super(_File, file), name)

    return property(get_value)


def _read_stat_values(file: _File) -> dict[str, object]:
    """Return the values of those file properties that one `stat` can tell."""
    stat = read_file_stat(file._host.backend.execute('stat -c "%%a %%U %%G %%F" %s', file.path))
    if stat is None:
        return {"exists": False, "is_symlink": False, "is_file": False}
    if stat.kind == "symbolic link":
        # The other properties describe the link's target.
        return {"is_symlink": True}
    return {
        "exists": True,
        "is_symlink": False,
        "is_file": stat.kind.startswith("regular"),
        "user": stat.user,
        "mode": stat.mode,
    }


class _File(GNUFile):  # type: ignore[misc]
    exists = _stat_property("exists")
    is_symlink = _stat_property("is_symlink")
    is_file = _stat_property("is_file")
    user = _stat_property("user")
    mode = _stat_property("mode")

    def __init__(self, path: str) -> None:
        super().__init__(path)
        self.unused_values: dict[str, object] = {}

    def run_test(self, command: str, *args: str) -> CommandResult:
        """Tell "no" from "permission denied", for which `test` and `cat` also exit with 1."""
        is_predicate = command.startswith(("test ", "grep "))
        result = self.run_expect(
            [0, 1] if is_predicate else [0], command.replace("grep -qs", "grep -q"), *args
        )
        if result.rc and command.startswith("test "):
            follow = "" if command.startswith("test -L") else "L"
            stat_result = self.run(f"stat -{follow}c %%F -- %s", self.path)
            # The Rust implementation of stat appends the error's number.
            reason = stat_result.stderr_bytes.rstrip().rsplit(b" (os error ", 1)[0]
            if stat_result.rc and not reason.endswith(
                (b"No such file or directory", b"Not a directory")
            ):
                raise _unexpected_exit_error(stat_result)
        return result

    def check_output(self, command: str, *args: str) -> str:
        """Extract a digest here, because testinfra's pipe to `cut` hides a failure."""
        first, piped, _ = command.partition(" | cut ")
        output: str = self._host.check_output(first, *args)
        return output.partition(" ")[0] if piped else output


class _Service(SystemdService):  # type: ignore[misc]
    """Reports an unreachable systemd as UNKNOWN, and matches unit names exactly."""

    def _get_unit_property(self, name: str) -> str:
        """Return one property of the systemd unit, as `systemctl show` reports it."""
        result = self.run_expect([0], "systemctl show -p %s %s", name, self.name)
        for line in result.stdout.splitlines():
            if line.startswith(f"{name}="):
                return str(line.partition("=")[2])
        raise _unexpected_exit_error(result)

    @property
    def exists(self) -> bool:
        """Return whether systemd knows the unit."""
        return self._get_unit_property("LoadState") != "not-found"

    @property
    def is_running(self) -> bool:
        """Return whether systemd reports the unit as active."""
        return bool(self.run_expect([0, 3, 4], "systemctl is-active %s", self.name).rc == 0)

    @property
    def is_enabled(self) -> bool:
        """Return whether systemd reports the unit as enabled."""
        result = self.run_expect([0, 1, 4], "systemctl is-enabled %s", self.name)
        if result.rc and not result.stdout.strip() and self.exists:
            raise _unexpected_exit_error(result)
        return bool(result.rc == 0)

    @property
    def is_masked(self) -> bool:
        """Return whether the systemd unit is masked."""
        return self._get_unit_property("LoadState") == "masked"

    @property
    def is_valid(self) -> bool:
        """Return True if `systemd-analyze verify` accepts the unit, and raise otherwise."""
        unit = self.name if self._has_systemd_suffix() else f"{self.name}.service"
        result = self.run("systemd-analyze verify %s", unit)
        if problems := result.stdout + result.stderr:
            observed, host = f"systemd-analyze rejects {unit}", self._host.backend.hostname
            raise CheckFailedError(
                Finding(observed, where=host, details=[to_printable_line(problems)])
            )
        if result.rc:
            raise _unexpected_exit_error(result)
        return True

    @property
    def systemd_properties(self) -> dict[str, str]:
        """Query systemd every time, so that polling sees a change."""
        lines = self.check_output("systemctl show %s", self.name).splitlines()
        return dict(line.split("=", 1) for line in lines if "=" in line)


class _Socket(LinuxSocketSS):  # type: ignore[misc]
    _command = "ss"

    def run(self, command: str, *args: str) -> CommandResult:
        """Raise if `ss` fails, because empty output would mean that nothing listens."""
        return self.run_expect([0], command, *args)

    def _iter_sockets(self, listening: bool) -> Iterator[tuple[Any, ...]]:
        """Yield the sockets that `ss` lists, with their addresses normalized."""
        for protocol, address, *rest in super()._iter_sockets(listening):
            addresses = [address] if protocol == "unix" else _parse_ss_address(address)
            for parsed_address in addresses if listening else addresses[:1]:
                yield (protocol, parsed_address, *rest)


def _parse_ss_address(text: str) -> list[str]:
    """Return the addresses that `ss` means by `127.0.0.53%lo`, `[fe80::1]%eth0` or `*%eth0`."""
    address = text.partition("%")[0].strip("[]")
    if address == "*":
        return ["::", "0.0.0.0"]  # noqa: S104
    if address.startswith("::ffff:") and "." in address:
        return [address, address.removeprefix("::ffff:")]
    return [address]


_LINUX_MODULES: Final = {"file": _File, "service": _Service, "socket": _Socket}
_SINGLETON_MODULES: Final = {"process": _Process, "sysctl": _Sysctl}


class ClusterHost(Host):  # type: ignore[misc]  # testinfra is not typed
    """One host of the inventory, or the workstation."""

    def __init__(
        self,
        client: RemoteClient,
        target: HostTarget | str,
        resolver: HostResolver | None = None,
        get_reader: GetGateReader = lambda: None,
    ) -> None:
        resolver = resolver or HostResolver(client.cluster)
        if isinstance(target, str):
            target = _require_single_target(resolver.resolve(target, connection="ssh"))
        super().__init__(BastionBackend(client, target, resolver, get_reader))
        self.backend.set_host(self)

    def __getattr__(self, name: str) -> Any:
        module = None
        if name in _LINUX_MODULES and self.backend.hostname != WORKSTATION:
            # Every node has Linux and systemd; detecting that would take four round trips.
            module = type(name, (_LINUX_MODULES[name],), {"_host": self})
        try:
            module = module or super().__getattr__(name)
        except NotFoundError:
            if name != "process":
                raise
            # testinfra has looked for /bin/ps. Running `ps` shows whether the command is missing.
            module = type(name, (PosixProcess,), {"_host": self})()
        module = _patch_testinfra_module(name, module)
        setattr(self, name, module)
        return module

    def sudo(self, user: str | None = None) -> AbstractContextManager[None]:
        """Return a context manager in which commands run as that user, by default root."""
        context: AbstractContextManager[None] = self.backend.run_as(user or "root")
        return context

    def get_host(self, hostspec: str, **options: Any) -> ClusterHost:
        """Return another host of the inventory, or the workstation for `local://`."""
        return self._connect(_require_single_target(self._resolve(hostspec, options)))

    def get_hosts(self, hosts: Iterable[str], **options: Any) -> list[ClusterHost]:
        """Return the hosts that these specifications name, each once."""
        targets = (target for spec in hosts for target in self._resolve(spec, options))
        return [self._connect(target) for target in dict.fromkeys(targets)]

    def _resolve(self, spec: str, options: dict[str, Any]) -> list[HostTarget]:
        """Return the targets that a testinfra host specification selects."""
        if spec.startswith("local://"):
            options = parse_hostspec(spec)[1] | options
            user = (options.get("sudo_user") or "root") if options.get("sudo") else None
            return [HostTarget(WORKSTATION, user)]
        return list(self.backend.resolver.resolve(spec, **options))

    def _connect(self, target: HostTarget) -> ClusterHost:
        """Return a `ClusterHost` for the target that shares this host's client."""
        return ClusterHost(
            self.backend.client, target, self.backend.resolver, self.backend.get_reader
        )

    def run_expect(
        self, expected: Sequence[int], command: str, *args: str, **options: Any
    ) -> CommandResult:
        """Return the result if its exit code is expected; otherwise the check is inconclusive."""
        result = self.run(command, *args, expected=expected, **options)
        if result.rc not in expected:
            raise _unexpected_exit_error(result)
        return result

    def check_output(self, command: str, *args: str, **options: Any) -> str:
        """Return the command's output; if it fails, the check is inconclusive."""
        return str(self.run_expect([0], command, *args, **options).stdout.rstrip("\r\n"))


def _require_single_target(targets: list[HostTarget]) -> HostTarget:
    """Return the only target, or raise `UnknownHostError` if there are several."""
    if len(targets) > 1:
        names = ", ".join(target.name for target in targets)
        raise UnknownHostError(f"get_host takes one host, but this names several: {names}")
    return targets[0]
