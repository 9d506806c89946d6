"""The rke2 binary and its scripts; its subcommands have files of their own."""

from rke2_acceptance.lab.model import actions, journal, layout
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.subjects.health.tools import certificate_check
from rke2_acceptance.lab.subjects.restore.etcd_snapshot import etcd_snapshot
from rke2_acceptance.lab.subjects.restore.reset import ClusterReset
from rke2_acceptance.lab.subjects.secrets.encryption import status
from rke2_acceptance.lab.tools.call import Call, UsageError

_RESTORE = "--cluster-reset-restore-path"


async def rke2(call: Call) -> int:
    """`rke2 --version|certificate check|etcd-snapshot|secrets-encrypt|server`."""
    data_dir = "/var/lib/rancher/rke2"
    if call.arguments[-2:-1] == ("--data-dir",):
        data_dir, call.arguments = call.arguments[-1], call.arguments[:-2]
    command, *words = call.arguments or ("",)
    if command in ("--version", "-v"):
        call.say(f"rke2 version {layout.RKE2} (c4f306e6)", "go version go1.26.8")
        return 0
    if call.arguments == ("certificate", "check", "--output", "json"):
        return certificate_check(call, data_dir)
    if command == "server":
        return await _server(call, words)
    if command not in ("etcd-snapshot", "secrets-encrypt"):
        raise UsageError(f"No help topic for '{command}'", 3)
    token = f"{data_dir}/server/token"
    try:
        call.read(token)
    except FileError as error:
        return journal.fatal(call, f"open {token}: {error.reason.lower()}")
    return await (etcd_snapshot if command == "etcd-snapshot" else status)(call, words)


async def _server(call: Call, words: list[str]) -> int:
    values = dict(word.partition("=")[::2] for word in words)
    if unknown := sorted(set(values) - {"--cluster-reset", _RESTORE}):
        raise UsageError(f"Incorrect Usage: flag provided but not defined: {unknown[0]}")
    if call.user != "root":
        return journal.fatal(call, "must run as root unless --disable-agent is specified")
    if "--cluster-reset" in values:
        return await ClusterReset(call, values.get(_RESTORE)).run()
    if _RESTORE in values:
        return journal.fatal(call, f"invalid flag use; --cluster-reset required with {_RESTORE}")
    raise UsageError("the lab starts servers by systemctl only")


async def rke2_killall(call: Call) -> int:
    """`rke2-killall.sh`: ends every process of RKE2 on the host."""
    if call.user != "root":
        return call.fail("rke2-killall.sh: must be run as root")
    actions.kill_all(call.world, call.host)
    return 0
