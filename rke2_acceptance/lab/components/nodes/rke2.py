"""A simulation of the programs that RKE2 installs: its binary, its scripts and crictl.

The subcommands of `rke2` are in the modules of their components.
"""

import json
from collections.abc import Iterator
from typing import Any

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.lab.components.health.tools import run_certificate_check
from rke2_acceptance.lab.components.pods.objects import MIRROR_ANNOTATION
from rke2_acceptance.lab.components.restore.reset import ClusterReset
from rke2_acceptance.lab.components.restore.snapshots import run_etcd_snapshot
from rke2_acceptance.lab.components.rolls.certificates import run_certificate_rotate
from rke2_acceptance.lab.components.secrets.encryption import run_secrets_encrypt
from rke2_acceptance.lab.model import actions, journal, killall
from rke2_acceptance.lab.model.filesystem import DELETED_SUFFIX, FileError
from rke2_acceptance.lab.tools.call import Invocation, UsageError

_RESTORE_PATH_OPTION = "--cluster-reset-restore-path"

_CONTAINERD_SOCKET = "unix:///run/k3s/containerd/containerd.sock"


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
    option = "--etcd-server" if command == "etcd-snapshot" else "--server"
    if option in arguments:
        # The lab's supervisor listens at all of its node's addresses.
        position = arguments.index(option)
        del arguments[position : position + 2]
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
    if unknown := sorted(set(values) - {"--cluster-reset", _RESTORE_PATH_OPTION, "--etcd-s3"}):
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
    script = call.read_file(call.shell.find_executable(call.argv[0]) or call.argv[0])
    killall.remove_data_mounts(call.host, script.decode(), data_dir)
    return 0


async def crictl(call: Invocation) -> int:
    """Simulate `crictl --runtime-endpoint SOCKET` with `pods -o json` or `version`."""
    error_template = "Incorrect Usage: flag provided but not defined: {flag}"
    options = call.parse_options(
        "", "-r|--runtime-endpoint -o|--output -c|--config -t|--timeout", error_template
    )
    is_version = options.positional == ["version"]
    if not is_version and (options.positional != ["pods"] or options.get("-o") != "json"):
        raise UsageError("crictl: the lab supports only `pods -o json` and `version`")
    endpoint = options.get("-r") or _CONTAINERD_SOCKET
    if (
        call.user == "root"
        and endpoint == _CONTAINERD_SOCKET
        and "containerd" in call.host.processes
    ):
        if is_version:
            call.print_lines("Version:  0.1.0", "RuntimeName:  containerd")
        else:
            call.print_lines(json.dumps({"items": list(_iterate_pod_sandboxes(call))}, indent=2))
        return 0
    reason = "connection refused" if endpoint == _CONTAINERD_SOCKET else "no such file or directory"
    reason = reason if call.user == "root" else "permission denied"
    path = endpoint.removeprefix("unix://")
    return call.fail(
        f'time="{call.world.now(call.host):%Y-%m-%dT%H:%M:%SZ}" level=fatal msg="validate '
        f'service connection: validate CRI v1 runtime API for endpoint \\"{endpoint}\\": rpc '
        'error: code = Unavailable desc = connection error: desc = \\"transport: Error while '
        f'dialing: dial unix {path}: connect: {reason}\\""'
    )


def _iterate_pod_sandboxes(call: Invocation) -> Iterator[dict[str, Any]]:
    """Yield the pod sandboxes that `crictl pods` lists on the host."""
    for pod in call.world.get_host_store(call.host).select("Pod", node_name=call.host.name):
        metadata, phase = pod["metadata"], pod["status"].get("phase")
        # The kubelet knows a static pod by the hash of its manifest, not by its mirror's UID.
        manifest_hash = metadata.get("annotations", {}).get(MIRROR_ANNOTATION)
        is_stopped = (
            manifest_hash and pod["spec"]["containers"][0]["name"] not in call.host.processes
        )
        if phase != "Pending" or "startTime" in pod["status"]:
            uid, ready = manifest_hash or metadata["uid"], phase == "Running" and not is_stopped
            yield _build_pod_sandbox(
                call, metadata["namespace"], metadata["name"], uid, ready=ready
            )
    if orphan := call.world.faults.orphaned_pods.get(call.host.name):
        yield _build_pod_sandbox(
            call, "default", orphan, call.world.seed.derive_uuid("stray", orphan), ready=True
        )


def _build_pod_sandbox(
    call: Invocation, namespace: str, name: str, uid: str, *, ready: bool
) -> dict[str, Any]:
    """Build one pod sandbox entry for the JSON output of `crictl pods`."""
    return {
        "id": call.world.seed.derive_hex("sandbox", call.host.name, uid, digits=64),
        "metadata": {"name": name, "uid": uid, "namespace": namespace, "attempt": 0},
        "state": "SANDBOX_READY" if ready else "SANDBOX_NOTREADY",
        "createdAt": str(int(call.world.seed.created_at.timestamp()) * 10**9),
        "labels": {
            "io.kubernetes.pod.name": name,
            "io.kubernetes.pod.namespace": namespace,
            "io.kubernetes.pod.uid": uid,
        },
        "annotations": {},
        "runtimeHandler": "",
    }
