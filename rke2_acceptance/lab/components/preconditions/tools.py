"""A simulation of the git and qm commands that the gates of phase 0 run.

There is no capture of the real qm. The formats follow Proxmox VE's source: `print_snapshot_tree` in
pve-guest-common, the printer of `qm config` in qemu-server, and `load_config` for a missing VM.
"""

import posixpath
from collections.abc import Iterator
from datetime import timedelta, timezone

from rke2_acceptance.lab.components.preconditions import checkouts
from rke2_acceptance.lab.components.preconditions.bastion_state import GitRepository
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import (
    UNRECOGNIZED_OPTION_TEMPLATE,
    Invocation,
    UsageError,
    parse_arguments,
)

_CEPH_ROUTING_VARIABLE = "natgw_ceph_routing_enabled"
_FATAL_EXIT_CODE = 128

# Perl's die exits with errno, which is ENOENT after a missing configuration file.
_ENOENT_EXIT_CODE = 2
# Like many hosts, this one is not on UTC, so the printed times cannot be compared.
_LOCAL_TIMEZONE = timezone(timedelta(hours=2))


async def git(call: Invocation) -> int:
    """Simulate `git [-C PATH] rev-parse|merge-base|status|ls-files|grep|log …`."""
    if call.arguments == ("--version",):
        call.print_lines("git version 2.43.0")
        return 0
    flags = "--no-replace-objects --no-optional-locks"
    options = call.parse_options(flags, "-c -C", UNRECOGNIZED_OPTION_TEMPLATE, stop_at_first=True)
    directory = posixpath.normpath(call.make_absolute(options.get("-C") or "."))
    try:
        call.files.get_entry(directory, call.user)
    except FileError as error:
        return call.fail(f"fatal: cannot change to '{directory}': {error.reason}", _FATAL_EXIT_CODE)
    repository = call.world.operations.repositories.get((call.host.name, directory))
    if repository is None or not call.files.exists(f"{directory}/.git"):
        text = "fatal: not a git repository (or any of the parent directories): .git"
        return call.fail(text, _FATAL_EXIT_CODE)
    match options.positional:
        case ["rev-parse", name] | ["rev-parse", "--verify", name] if not name.startswith("-"):
            return _run_rev_parse(call, repository, name)
        case ["merge-base", "--is-ancestor", old, new]:
            return _run_merge_base(call, repository, old, new)
    for line in _generate_output_lines(call.world, repository, options.positional):
        call.print_lines(line)
    return 0


def _run_rev_parse(call: Invocation, repository: GitRepository, name: str) -> int:
    """Simulate `git rev-parse` for one revision and return its exit code."""
    commit = repository.resolve_revision(name.removesuffix("^{commit}"))
    call.print_lines(commit or name)
    unknown = (
        f"fatal: ambiguous argument '{name}': unknown revision or path not in the working tree.\n"
        "Use '--' to separate paths from revisions, like this:\n"
        "'git <command> [<revision>...] -- [<file>...]'"
    )
    return 0 if commit else call.fail(unknown, _FATAL_EXIT_CODE)


def _run_merge_base(
    call: Invocation, repository: GitRepository, ancestor: str, descendant: str
) -> int:
    """Simulate `git merge-base --is-ancestor` and return its exit status."""
    ancestor_id, commit = (
        repository.resolve_revision(ancestor),
        repository.resolve_revision(descendant),
    )
    if not (ancestor_id and commit):
        return call.fail(
            f"fatal: Not a valid commit name {descendant if ancestor_id else ancestor}",
            _FATAL_EXIT_CODE,
        )
    while commit and commit != ancestor_id:
        commit = repository.parents.get(commit)
    return int(commit != ancestor_id)


def _generate_output_lines(
    world: World, repository: GitRepository, arguments: list[str]
) -> Iterator[str]:
    """Yield the output of the supported git commands that always succeed."""
    lan = world.ceph_lan
    # Ceph routing is never enabled while a lab runs, and no lab starts before its seed is created,
    # so the commit can be dated just before the seed.
    routing_commit = {
        "--format=%H": repository.head,
        "--format=%ct": int(world.seed.created_at.timestamp()) - 60,
    }
    match arguments:
        case ["rev-parse", "--is-shallow-repository"]:
            yield str(repository.shallow).lower()
        case ["rev-parse", "--is-inside-work-tree", "--show-prefix"]:
            yield "true\n"
        case ["status", "--porcelain", *flags]:
            options = parse_arguments(
                flags, value_flags=("--untracked-files", "--ignore-submodules"), name="git"
            )
            untracked = options.get("--untracked-files") != "no"
            yield from (line for line in repository.changes if untracked or line[:2] != "??")
        case ["ls-files", "-v"]:
            yield from ("H ansible/playbooks/cilium.yml", *repository.assume_unchanged)
        case ["grep", "-h", "-e", "^natgw_ceph_", "HEAD", "--", checkouts.GROUP_VARS_PATH]:
            yield f"{_CEPH_ROUTING_VARIABLE}: {str(lan.routing_enabled).lower()}"
            yield f'natgw_ceph_address: "{lan.gateway_address if lan.routing_enabled else ""}"'
        case ["log", "-1", log_format, pattern, *_] if (
            log_format in routing_commit and pattern == f"-G^{_CEPH_ROUTING_VARIABLE}:"
        ):
            if lan.routing_enabled:
                yield str(routing_commit[log_format])
        case ["log", "--oneline", "-1"]:
            yield f"{repository.head[:7]} (HEAD -> main, origin/main) The commit's subject"
        case _:
            raise UsageError(f"git: the lab does not support `{' '.join(arguments)}`", 129)


async def qm(call: Invocation) -> int:
    """Simulate `qm listsnapshot VMID` and `qm config VMID --snapshot NAME`."""
    match call.arguments:
        case ("listsnapshot", vm_id) | ("config", vm_id, "--snapshot", _) if vm_id.isdigit():
            vm = call.world.proxmox.vms.get(int(vm_id))
        case _:
            raise UsageError(f"ERROR: unknown command 'qm {' '.join(call.arguments[:1])}'", 255)
    if call.user != "root":
        call.print_error("ipcc_send_rec[1] failed: Unknown error -1")
        return call.fail("Unable to load access control list: Unknown error -1", 255)
    if vm is None or vm.node != call.host.name:
        config_path = f"nodes/{call.host.name}/qemu-server/{vm_id}.conf"
        return call.fail(f"Configuration file '{config_path}' does not exist", _ENOENT_EXIT_CODE)
    taken = vm.snapshot_time.replace(microsecond=0) + timedelta(seconds=call.host.clock_offset)
    if call.arguments[0] == "listsnapshot":
        local = f"{taken.astimezone(_LOCAL_TIMEZONE):%Y-%m-%d %H:%M:%S}"
        call.print_lines(f"`-> {vm.snapshot_name:<27} {local:<23} {vm.description}")
        call.print_lines(f" `-> {'current':<50} You are here!")
    elif call.arguments[-1] == vm.snapshot_name:
        state = f"snapstate: {vm.snapshot_state}\n" if vm.snapshot_state else ""
        call.print_lines("boot: order=scsi0\ncores: 4\nmemory: 8192")
        call.print_lines(f"{state}snaptime: {int(taken.timestamp())}")
    else:
        return call.fail(f"snapshot '{call.arguments[-1]}' does not exist", 255)
    return 0
