"""git: the questions that gates ask about a checkout."""

import posixpath
from collections.abc import Iterator

from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.preconditions import checkouts
from rke2_acceptance.lab.subjects.preconditions.bastion import Repository
from rke2_acceptance.lab.tools.call import UNRECOGNIZED, Call, UsageError, split

_ENABLED = "natgw_ceph_routing_enabled"
_FATAL = 128


async def git(call: Call) -> int:
    """`git [-C PATH] rev-parse|merge-base|status|ls-files|grep|log …`."""
    if call.arguments == ("--version",):
        call.say("git version 2.43.0")
        return 0
    flags = "--no-replace-objects --no-optional-locks"
    options = call.options(flags, "-c -C", UNRECOGNIZED, stop_at_first=True)
    folder = posixpath.normpath(call.path(options.get("-C") or "."))
    try:
        call.files.entry(folder, call.user)
    except FileError as error:
        return call.fail(f"fatal: cannot change to '{folder}': {error.reason}", _FATAL)
    repository = call.world.operations.repositories.get((call.host.name, folder))
    if repository is None or not call.files.has(f"{folder}/.git"):
        text = "fatal: not a git repository (or any of the parent directories): .git"
        return call.fail(text, _FATAL)
    match options.rest:
        case ["rev-parse", name] | ["rev-parse", "--verify", name] if not name.startswith("-"):
            return _rev_parse(call, repository, name)
        case ["merge-base", "--is-ancestor", old, new]:
            return _is_ancestor(call, repository, old, new)
    for line in _lines(call.world, repository, options.rest):
        call.say(line)
    return 0


def _rev_parse(call: Call, repository: Repository, name: str) -> int:
    commit = repository.named(name.removesuffix("^{commit}"))
    call.say(commit or name)
    unknown = (
        f"fatal: ambiguous argument '{name}': unknown revision or path not in the working tree.\n"
        "Use '--' to separate paths from revisions, like this:\n"
        "'git <command> [<revision>...] -- [<file>...]'"
    )
    return 0 if commit else call.fail(unknown, _FATAL)


def _is_ancestor(call: Call, repository: Repository, old: str, new: str) -> int:
    wanted, at = repository.named(old), repository.named(new)
    if not (wanted and at):
        return call.fail(f"fatal: Not a valid commit name {new if wanted else old}", _FATAL)
    while at and at != wanted:
        at = repository.parents.get(at)
    return int(at != wanted)


def _lines(world: World, repository: Repository, words: list[str]) -> Iterator[str]:
    """What the questions print that cannot fail."""
    lan = world.ceph_lan
    # No lab flips while it runs, and none starts before its seed is drawn.
    flip = {"--format=%H": repository.head, "--format=%ct": int(world.seed.born.timestamp()) - 60}
    match words:
        case ["rev-parse", "--is-shallow-repository"]:
            yield str(repository.shallow).lower()
        case ["rev-parse", "--is-inside-work-tree", "--show-prefix"]:
            yield "true\n"
        case ["status", "--porcelain", *more]:
            options = split(more, valued=("--untracked-files", "--ignore-submodules"), name="git")
            untracked = options.get("--untracked-files") != "no"
            yield from (line for line in repository.changes if untracked or line[:2] != "??")
        case ["ls-files", "-v"]:
            yield from ("H ansible/playbooks/cilium.yml", *repository.hidden)
        case ["grep", "-h", "-e", "^natgw_ceph_", "HEAD", "--", checkouts.GROUP_VARS]:
            yield f"{_ENABLED}: {str(lan.flipped).lower()}"
            yield f'natgw_ceph_address: "{lan.source if lan.flipped else ""}"'
        case ["log", "-1", form, pattern, *_] if form in flip and pattern == f"-G^{_ENABLED}:":
            if lan.flipped:
                yield str(flip[form])
        case ["log", "--oneline", "-1"]:
            yield f"{repository.head[:7]} (HEAD -> main, origin/main) The commit's subject"
        case _:
            raise UsageError(f"git: the lab does not know `{' '.join(words)}`", 129)
