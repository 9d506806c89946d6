"""The programs of the lab's hosts, one command family a file."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from rke2_acceptance.lab.tools.call import Call, UsageError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.lab.shell.interpreter import Shell
    from rke2_acceptance.lab.shell.streams import Streams

# Family file and the programs in it; kept as text so that a lab imports what is used.
_FAMILIES = {
    "subjects.preconditions.ansible": ("ansible-playbook",),
    "subjects.argocd.cli": ("argocd",),
    "subjects.ceph.busybox": ("busybox",),
    "subjects.cilium.cli.command": ("cilium",),
    "tools.clocks": ("date", "sleep", "timeout"),
    "tools.curl": ("curl",),
    "subjects.etcd.etcdctl": ("etcdctl",),
    "tools.files": ("cat", "head", "md5sum", "readlink", "sha256sum", "tail", "wc"),
    "tools.changing": ("chmod", "mkdir", "mv", "rm", "sync", "touch"),
    "subjects.nodes.crictl": ("crictl",),
    "tools.dumps": ("gzip", "od", "xxd"),
    "tools.listing": ("find", "ls", "stat"),
    "subjects.cilium.hubble": ("hubble",),
    "subjects.preconditions.git": ("git",),
    "subjects.cilium.helm": ("helm",),
    "tools.identity": (
        "echo",
        "env",
        "false",
        "getent",
        "hostname",
        "id",
        "printf",
        "true",
        "uname",
        "whoami",
        "which",
    ),
    "subjects.vip.keepalived": ("keepalived",),
    "subjects.health.tools": ("ionice", "nice", "openssl", "timedatectl"),
    "tools.ip": ("ip",),
    "subjects.nodes.journalctl": ("journalctl",),
    "subjects.ceph.kernel": ("arping", "sysctl"),
    "kubectl.command": ("kubectl",),
    "tools.network": ("nc.openbsd", "ping"),
    "subjects.ceph.nft": ("nft",),
    "subjects.pods.in_container": ("in-pod",),
    "subjects.workers.power": ("reboot", "shutdown"),
    "tools.packages": ("dpkg-query",),
    "tools.processes": ("pgrep", "ss"),
    "subjects.preconditions.qm": ("qm",),
    "subjects.ceph.rbd": ("rbd",),
    "subjects.nodes.rke2": ("rke2", "rke2-killall.sh"),
    "tools.sudo": ("sudo",),
    "tools.shells": ("bash", "dash", "flock", "xargs"),
    "tools.storage": ("dd", "df", "findmnt"),
    "subjects.nodes.systemctl": ("systemctl",),
    "subjects.nodes.systemd_run": ("systemd-run",),
    "tools.temporary": ("mktemp",),
    "tools.text": ("cut", "grep", "sed", "sort", "tr", "uniq"),
    "tools.conditions": ("[", "test"),
    "subjects.ceph.tofu": ("tofu",),
    "subjects.ceph.tracing": ("tracepath", "traceroute"),
}
_FAMILY_OF = {program: family for family, names in _FAMILIES.items() for program in names}

# Where a fresh Ubuntu has them. `keepalived`, `kubectl` and `rke2` come with the runbook's roles.
_ADDED_LATER = frozenset(
    {
        "ansible-playbook",
        "argocd",
        "cilium",
        "crictl",
        "etcdctl",
        "helm",
        "hubble",
        "in-pod",
        "keepalived",
        "kubectl",
        "qm",
        "rbd",
        "rke2",
        "rke2-killall.sh",
        "tofu",
    }
)
PROGRAMS = {program: f"/usr/bin/{program}" for program in _FAMILY_OF if program not in _ADDED_LATER}
_ON_OTHER_HOSTS = frozenset(
    {"kubectl", "keepalived", "rke2", "crictl", "cilium", "hubble", "helm", "argocd", "qm"}
)


def known_programs() -> frozenset[str]:
    """Programs whose absence on a host is a fact of the model, not a gap of the lab."""
    return frozenset(PROGRAMS) | _ON_OTHER_HOSTS


async def run_program(program: str, shell: Shell, argv: Sequence[str], streams: Streams) -> int:
    """Run one program; its exit status."""
    family = _FAMILY_OF.get(program)
    call = Call(shell, tuple(argv), streams)
    if family is None:
        call.mystery(f"program {program}")
        call.complain(f"{argv[0]}: not part of the lab")
        return 1
    function = getattr(import_module(f"rke2_acceptance.lab.{family}"), _function_name(program))
    try:
        rc = await function(call)
    except UsageError as error:
        call.mystery(f"{program}: {error.text.splitlines()[0]}")
        call.complain(error.text)
        return error.rc
    return int(rc)


def _function_name(program: str) -> str:
    special = {"[": "bracket", "true": "true_", "false": "false_", "nc.openbsd": "nc"}
    return special.get(program, program.removesuffix(".sh").replace("-", "_"))
