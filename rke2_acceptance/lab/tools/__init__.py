"""The emulated programs of the lab's hosts. Each module is imported on first use."""

from importlib import import_module

from rke2_acceptance.lab.tools.call import Invocation

_UBUNTU_PROGRAMS = {
    "components.ceph.tools": ("arping", "busybox", "nft", "sysctl", "tracepath", "traceroute"),
    "components.health.tools": ("ionice", "nice", "openssl", "timedatectl"),
    "components.nodes.power": ("poweroff", "reboot", "shutdown"),
    "components.nodes.systemd": ("journalctl", "systemctl", "systemd-run"),
    "components.preconditions.tools": ("git",),
    "tools.clocks": ("date", "sleep", "timeout"),
    "tools.curl": ("curl",),
    "tools.files": (
        *("[", "cat", "chmod", "find", "gzip", "head", "ln", "ls"),
        *("md5sum", "mkdir", "mktemp", "mv", "od", "readlink", "rm", "sha256sum"),
        *("stat", "sync", "tail", "test", "touch", "wc", "xxd"),
    ),
    "tools.network": ("ip", "nc.openbsd", "ping"),
    "tools.shells": ("bash", "dash", "env", "false", "flock", "runuser", "sudo", "true", "xargs"),
    "tools.storage": ("dd", "df", "findmnt", "tar"),
    "tools.system": (
        "dpkg-query",
        "getent",
        "hostname",
        "id",
        "pgrep",
        "ss",
        "uname",
        "which",
        "whoami",
    ),
    "tools.text": ("cut", "echo", "grep", "printf", "sed", "sort", "tr", "uniq"),
}
_RUNBOOK_PROGRAMS = {
    "components.argocd.cli": ("argocd",),
    "components.ceph.tofu": ("tofu",),
    "components.ceph.tools": ("ceph", "rbd"),
    "components.cilium.cli": ("cilium",),
    "components.cilium.tools": ("helm", "hubble"),
    "components.etcd.etcdctl": ("etcdctl",),
    "components.nodes.rke2": ("crictl", "rke2", "rke2-killall.sh"),
    "components.nodes.runc": ("runc",),
    "components.pods.in_container": ("in-pod",),
    "components.preconditions.bastion": ("ansible-playbook",),
    "components.preconditions.tools": ("qm",),
    "components.rolls.installer": ("install-rke2-release",),
    "components.vip.keepalived": ("keepalived",),
    "kubectl.command": ("kubectl",),
}
_MODULE_BY_PROGRAM = {
    name: file
    for file, names in (*_UBUNTU_PROGRAMS.items(), *_RUNBOOK_PROGRAMS.items())
    for name in names
}
UBUNTU_PROGRAM_PATHS = {
    name: f"/usr/bin/{name}" for names in _UBUNTU_PROGRAMS.values() for name in names
}
MODELLED_PROGRAMS = _MODULE_BY_PROGRAM.keys() - {
    "ansible-playbook",
    "ceph",
    "etcdctl",
    "in-pod",
    "install-rke2-release",
    "rbd",
    "rke2-killall.sh",
    "tofu",
}
"""Programs that the lab models, so that "command not found" is a real result for them."""


async def run_program(program: str, call: Invocation) -> int:
    """Run an emulated program and return its exit status."""
    if program not in _MODULE_BY_PROGRAM:
        call.record_unsupported(f"program {program}")
        return call.fail(f"{call.argv[0]}: not part of the lab")
    name = "test" if program == "[" else program.partition(".")[0].replace("-", "_")
    return await call.run(
        getattr(import_module(f"rke2_acceptance.lab.{_MODULE_BY_PROGRAM[program]}"), name)
    )
