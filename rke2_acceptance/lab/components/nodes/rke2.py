"""A simulation of the rke2 binary and its scripts. Subcommands have their own modules."""

from rke2_acceptance.lab.components.health.tools import run_certificate_check
from rke2_acceptance.lab.components.restore.etcd_snapshot import run_etcd_snapshot
from rke2_acceptance.lab.components.restore.reset import ClusterReset
from rke2_acceptance.lab.components.secrets.encryption import run_secrets_encrypt
from rke2_acceptance.lab.model import actions, journal, layout
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.tools.call import Invocation, UsageError

_RESTORE_PATH_OPTION = "--cluster-reset-restore-path"


async def rke2(call: Invocation) -> int:
    """Simulate `rke2 --version|certificate check|etcd-snapshot|secrets-encrypt|server`."""
    data_dir = "/var/lib/rancher/rke2"
    if call.arguments[-2:-1] == ("--data-dir",):
        data_dir, call.arguments = call.arguments[-1], call.arguments[:-2]
    command, *arguments = call.arguments or ("",)
    if command in ("--version", "-v"):
        call.print_lines(f"rke2 version {layout.RKE2_VERSION} (c4f306e6)", "go version go1.26.8")
        return 0
    if call.arguments == ("certificate", "check", "--output", "json"):
        return run_certificate_check(call, data_dir)
    if command == "server":
        return await _run_server_command(call, arguments)
    if command not in ("etcd-snapshot", "secrets-encrypt"):
        raise UsageError(f"No help topic for '{command}'", 3)
    token = f"{data_dir}/server/token"
    try:
        call.read_file(token)
    except FileError as error:
        return journal.fail_with_fatal_log(call, f"open {token}: {error.reason.lower()}")
    return await (run_etcd_snapshot if command == "etcd-snapshot" else run_secrets_encrypt)(
        call, arguments
    )


async def _run_server_command(call: Invocation, arguments: list[str]) -> int:
    """Simulate `rke2 server`, which the lab supports only with --cluster-reset."""
    values = dict(argument.partition("=")[::2] for argument in arguments)
    if unknown := sorted(set(values) - {"--cluster-reset", _RESTORE_PATH_OPTION}):
        raise UsageError(f"Incorrect Usage: flag provided but not defined: {unknown[0]}")
    if call.user != "root":
        return journal.fail_with_fatal_log(
            call, "must run as root unless --disable-agent is specified"
        )
    if "--cluster-reset" in values:
        return await ClusterReset(call, values.get(_RESTORE_PATH_OPTION)).run()
    if _RESTORE_PATH_OPTION in values:
        return journal.fail_with_fatal_log(
            call, f"invalid flag use; --cluster-reset required with {_RESTORE_PATH_OPTION}"
        )
    raise UsageError("the lab can start servers only through systemctl")


async def rke2_killall(call: Invocation) -> int:
    """Simulate `rke2-killall.sh`, which kills every RKE2 process on the host."""
    if call.user != "root":
        return call.fail("rke2-killall.sh: must be run as root")
    actions.run_rke2_killall(call.world, call.host)
    return 0
