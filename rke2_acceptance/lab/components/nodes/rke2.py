"""A simulation of the rke2 binary and its scripts. Subcommands have their own modules."""

from rke2_acceptance.inventory.access import Rke2Paths
from rke2_acceptance.lab.components.health.tools import run_certificate_check
from rke2_acceptance.lab.components.restore.reset import ClusterReset
from rke2_acceptance.lab.components.restore.snapshots import run_etcd_snapshot
from rke2_acceptance.lab.components.rolls.certificates import run_certificate_rotate
from rke2_acceptance.lab.components.secrets.encryption import run_secrets_encrypt
from rke2_acceptance.lab.model import actions, journal
from rke2_acceptance.lab.model.filesystem import DELETED_SUFFIX, FileError
from rke2_acceptance.lab.tools.call import Invocation, UsageError

_RESTORE_PATH_OPTION = "--cluster-reset-restore-path"


async def rke2(call: Invocation) -> int:
    """Simulate `rke2 --version|certificate|etcd-snapshot|secrets-encrypt|server`."""
    data_dir = _pop_data_dir(call)
    command, *arguments = call.arguments or ("",)
    if command in ("--version", "-v"):
        path = call.make_absolute(call.shell.find_executable(call.argv[0]) or call.argv[0])
        is_deleted = call.files.resolve(path, "root")[0].endswith(DELETED_SUFFIX)
        version = call.host.rke2.process if is_deleted else call.host.rke2.binary
        call.print_lines(f"rke2 version {version} (c4f306e6)", "go version go1.26.8")
        return 0
    if command == "certificate":
        return _run_certificate_command(call, arguments, data_dir)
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


def _run_certificate_command(call: Invocation, arguments: list[str], data_dir: str) -> int:
    """Simulate `certificate rotate` and `certificate check --output json`."""
    if arguments == ["rotate"]:
        return run_certificate_rotate(call, data_dir)
    if arguments != ["check", "--output", "json"]:
        raise UsageError("No help topic for 'certificate'", 3)
    # A rotation deletes the certificates, and only the next start issues new ones.
    if call.files.exists(data_dir) and not call.files.exists(f"{data_dir}/force-restart"):
        return run_certificate_check(call, data_dir)
    call.print_lines('{"Certificates": []}')
    return 0


def _pop_data_dir(call: Invocation) -> str:
    """Remove `--data-dir` from the arguments and return the directory that the command uses.

    Of the subcommands, only `server` and `etcd-snapshot` read it from config.yaml.
    """
    reads_config = call.arguments[:1] in (("server",), ("etcd-snapshot",))
    data_dir = call.host.data_dir if reads_config else Rke2Paths().data_dir
    data_dir = call.shell.variables.get("RKE2_DATA_DIR", data_dir)
    remaining, arguments = [], iter(call.arguments)
    for argument in arguments:
        flag, _, value = argument.partition("=")
        if flag in ("--data-dir", "-d"):
            data_dir = value or next(arguments, "")
        else:
            remaining.append(argument)
    call.arguments = tuple(remaining)
    return data_dir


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
    data_dir = call.shell.variables.get("RKE2_DATA_DIR", Rke2Paths().data_dir)
    actions.run_rke2_killall(call.world, call.host, data_dir)
    return 0
