"""A simulation of the git and qm commands that the gates of phase 0 run.

There is no capture of the real qm. The formats follow Proxmox VE's source: `print_snapshot_tree` in
pve-guest-common, the printer of `qm config` in qemu-server, and `load_config` for a missing VM.
"""

import posixpath
import re
from collections.abc import Iterator
from datetime import timedelta, timezone
from typing import NamedTuple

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

_FATAL_EXIT_CODE = 128

# Perl's die exits with errno, which is ENOENT after a missing configuration file.
_ENOENT_EXIT_CODE = 2
# Like many hosts, this one is not on UTC, so the printed times cannot be compared.
_LOCAL_TIMEZONE = timezone(timedelta(hours=2))


async def git(call: Invocation) -> int:
    """Simulate `git [-C PATH] rev-parse|merge-base|status|ls-files|ls-tree|show|grep|log …`."""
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
    return _run_subcommand(call, repository, options.positional)


def _run_subcommand(call: Invocation, repository: GitRepository, arguments: list[str]) -> int:
    """Simulate a subcommand of git in a checkout, and return its exit status."""
    match arguments:
        case ["rev-parse", name] | ["rev-parse", "--verify", name] if not name.startswith("-"):
            return _run_rev_parse(call, repository, name)
        case ["merge-base", "--is-ancestor", old, new]:
            return _run_merge_base(call, repository, old, new)
        case ["merge-base", first, second]:
            return _print_common_ancestor(call, repository, first, second)
        case ["show", name] if ":" in name:
            return _run_show(call, repository, name)
    for line in _generate_output_lines(call.world, repository, arguments):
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
    return int(ancestor_id not in repository.list_ancestors(commit))


def _print_common_ancestor(call: Invocation, repository: GitRepository, *names: str) -> int:
    """Simulate `git merge-base` for two revisions and return its exit status."""
    histories = []
    for name in names:
        if not (commit := repository.resolve_revision(name)):
            return call.fail(f"fatal: Not a valid object name {name}", _FATAL_EXIT_CODE)
        histories.append(repository.list_ancestors(commit))
    common = [commit for commit in histories[0] if commit in histories[1]]
    call.print_lines(*common[:1])
    return int(not common)


def _run_show(call: Invocation, repository: GitRepository, name: str) -> int:
    """Simulate `git show REVISION:PATH` and return its exit status."""
    revision, _, path = name.partition(":")
    files = _list_commits(call.world, repository, revision)[-1].files
    if path not in files:
        return call.fail(f"fatal: path '{path}' does not exist in '{revision}'", _FATAL_EXIT_CODE)
    call.print_lines(*files[path].decode().splitlines())
    return 0


class _Commit(NamedTuple):
    """A commit of the infrastructure repository, with all of its files."""

    id: str
    time: int
    files: dict[str, bytes]

    def grep(self, pattern: str) -> list[str]:
        """Return the lines of the group variables that match the pattern."""
        lines = self.files[checkouts.GROUP_VARS_PATH].decode().splitlines()
        return [line for line in lines if re.search(pattern, line)]


def _list_commits(world: World, repository: GitRepository, revision: str) -> list[_Commit]:
    """Return the reviewed commits up to a revision, oldest first."""
    if not (newest := repository.resolve_revision(revision)):
        raise UsageError(f"fatal: bad revision '{revision}'", _FATAL_EXIT_CODE)
    history = checkouts.build_infrastructure_history(world.layout)
    commits = map(
        _Commit, history.commits, history.commit_times, history.files_by_commit, strict=True
    )
    return [commit for commit in commits if commit.id in repository.list_ancestors(newest)]


def _generate_output_lines(
    world: World, repository: GitRepository, arguments: list[str]
) -> Iterator[str]:
    """Yield the output of the supported git commands that always succeed."""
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
        case ["ls-tree", "-r", "--name-only", revision, "--", *directories]:
            files = _list_commits(world, repository, revision)[-1].files
            yield from sorted(path for path in files if path.startswith(tuple(directories)))
        case ["grep", "--no-color", "-l", "-e", text, revision, "--", *directories]:
            files = _list_commits(world, repository, revision)[-1].files
            paths = sorted(path for path in files if path.startswith(tuple(directories)))
            yield from (f"{revision}:{path}" for path in paths if text.encode() in files[path])
        case ["grep", "--no-color", "-I", "-z", "-e", "", revision, "--", directory]:
            files = _list_commits(world, repository, revision)[-1].files
            for path in sorted(path for path in files if path.startswith(f"{directory}/")):
                lines = files[path].decode().splitlines()
                yield from (f"{revision}:{path}\0{line}" for line in lines)
        case ["log", "-1", log_format, option, revision, *_] if option.startswith("-G"):
            commits = _list_commits(world, repository, revision)
            # The lab never reverts a line, so the first commit that has it is its last change.
            lines = commits[-1].grep(option[2:])
            commit = next(commit for commit in commits if commit.grep(option[2:]) == lines)
            template = log_format.removeprefix("--format=")
            yield template.replace("%H", commit.id).replace("%ct", str(commit.time))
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
