"""The programs of the lab's hosts, by the file that plays them; a lab imports those it uses."""

from importlib import import_module

from rke2_acceptance.lab.tools.call import Call

_OF_UBUNTU = {
    "subjects.ceph.busybox": ("busybox",),
    "subjects.ceph.kernel": ("arping", "sysctl"),
    "subjects.ceph.nft": ("nft",),
    "subjects.ceph.tracing": ("tracepath", "traceroute"),
    "subjects.health.tools": ("ionice", "nice", "openssl", "timedatectl"),
    "subjects.nodes.journalctl": ("journalctl",),
    "subjects.nodes.systemctl": ("systemctl",),
    "subjects.nodes.systemd_run": ("systemd-run",),
    "subjects.preconditions.git": ("git",),
    "subjects.workers.power": ("reboot", "shutdown"),
    "tools.changing": ("chmod", "mkdir", "mktemp", "mv", "rm", "sync", "touch"),
    "tools.clocks": ("date", "sleep", "timeout"),
    "tools.curl": ("curl",),
    "tools.files": ("cat", "gzip", "head", "md5sum", "od", "sha256sum", "tail", "wc", "xxd"),
    "tools.identity": ("dpkg-query", "getent", "hostname", "id", "uname", "which", "whoami"),
    "tools.ip": ("ip",),
    "tools.listing": ("[", "find", "ls", "readlink", "stat", "test"),
    "tools.network": ("nc.openbsd", "ping"),
    "tools.processes": ("pgrep", "ss"),
    "tools.shells": ("bash", "dash", "env", "false", "flock", "sudo", "true", "xargs"),
    "tools.storage": ("dd", "df", "findmnt"),
    "tools.text": ("cut", "echo", "grep", "printf", "sed", "sort", "tr", "uniq"),
}
_OF_THE_RUNBOOK = {
    "kubectl.command": ("kubectl",),
    "subjects.argocd.cli": ("argocd",),
    "subjects.ceph.rbd": ("rbd",),
    "subjects.ceph.tofu": ("tofu",),
    "subjects.cilium.cli.command": ("cilium",),
    "subjects.cilium.helm": ("helm",),
    "subjects.cilium.hubble": ("hubble",),
    "subjects.etcd.etcdctl": ("etcdctl",),
    "subjects.nodes.crictl": ("crictl",),
    "subjects.nodes.rke2": ("rke2", "rke2-killall.sh"),
    "subjects.pods.in_container": ("in-pod",),
    "subjects.preconditions.ansible": ("ansible-playbook",),
    "subjects.preconditions.qm": ("qm",),
    "subjects.vip.keepalived": ("keepalived",),
}
_FILES = {
    name: file for file, names in (*_OF_UBUNTU.items(), *_OF_THE_RUNBOOK.items()) for name in names
}
PROGRAMS = {name: f"/usr/bin/{name}" for names in _OF_UBUNTU.values() for name in names}
KNOWN = _FILES.keys() - {"ansible-playbook", "etcdctl", "in-pod", "rbd", "rke2-killall.sh", "tofu"}
"""Programs whose absence from the PATH is a fact of the model, not a gap of the lab."""


async def run_program(program: str, call: Call) -> int:
    """Run one program; its exit status."""
    if program not in _FILES:
        call.mystery(f"program {program}")
        return call.fail(f"{call.argv[0]}: not part of the lab")
    name = "test" if program == "[" else program.partition(".")[0].replace("-", "_")
    return await call.run(getattr(import_module(f"rke2_acceptance.lab.{_FILES[program]}"), name))
