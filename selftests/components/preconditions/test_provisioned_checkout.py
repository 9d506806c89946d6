"""Tests of E.0: the infrastructure checkout on ops01."""

from dataclasses import replace

import pytest

from selftests.components.gate_runner import run_gate
from selftests.components.installed import (
    CHANGES,
    COMMIT,
    CONTAINS,
    HEAD,
    HIDDEN,
    INSIDE,
    NAMED,
    OPS,
    REVIEWED,
    SHALLOW,
    build_cilium_world,
)
from selftests.components.preconditions.test_provisioning import LOCALE, provisioned
from selftests.components.world import Reply

GONE = "fatal: cannot change to '/home/ubuntu/wetopi-infrastructure': No such file or directory\n"
NO_REPOSITORY = "fatal: not a git repository (or any of the parent directories): .git\n"
DAMAGED = "fatal: not a git repository: /home/ubuntu/elsewhere/.git/worktrees/ops\n"
AMBIGUOUS = (
    "error: short object ID d553643 is ambiguous\nhint: The candidates are:\n"
    "fatal: Not a valid commit name d553643\n"
)
BEHIND = "neither d553643 nor a descendant"


def unknown_commit(name, kind="commit"):
    return Reply(rc=128, stderr=f"fatal: Not a valid {kind} name {name}\n")


@pytest.mark.parametrize(
    ("command", "reply", "verdict", "message"),
    [
        (HEAD, Reply(stderr=GONE, rc=128), "FAIL", "there is no checkout"),
        (HEAD, Reply(stderr=f"{LOCALE}{GONE}", rc=128), "FAIL", "there is no checkout"),
        (HEAD, Reply(stderr=NO_REPOSITORY, rc=128), "FAIL", "there is no checkout"),
        (HEAD, Reply(stderr="fatal: detected dubious ownership in '…'\n", rc=128), "UNKNOWN", ""),
        (HEAD, Reply("main\n"), "UNKNOWN", "not a commit id"),
        (HEAD, Reply(COMMIT[:12] + "\n"), "UNKNOWN", "not a commit id"),
        (
            HEAD,
            Reply(stderr="bash: git: command not found\n", rc=127),
            "UNKNOWN",
            "command missing",
        ),
        (HEAD, Reply(silent="ops01: no answer within 15 s"), "UNKNOWN", "no answer"),
        (CONTAINS, Reply(rc=1), "FAIL", BEHIND),
        (CONTAINS, Reply(rc=1, stderr=LOCALE), "FAIL", BEHIND),
        (CONTAINS, Reply(rc=0, stderr=LOCALE), "PASS", ""),
        (CONTAINS, Reply(rc=1, stderr="error: could not read IPC response\n"), "UNKNOWN", ""),
        (CONTAINS, unknown_commit("d553643"), "FAIL", BEHIND),
        (CONTAINS, unknown_commit("d553643", "object"), "FAIL", BEHIND),
        (CONTAINS, unknown_commit("HEAD"), "UNKNOWN", "this is inconclusive"),
        (CONTAINS, Reply(rc=128, stderr="error: short object ID is ambiguous\n"), "UNKNOWN", ""),
        (REVIEWED, Reply(rc=1), "FAIL", "not on origin/main as last fetched"),
        (REVIEWED, Reply(rc=1), "FAIL", "have the commit merged"),
        (REVIEWED, unknown_commit("refs/remotes/origin/main"), "UNKNOWN", "fetch origin"),
        (CHANGES, Reply(" M ansible/x.yml\n?? notes\n"), "FAIL", "`M ansible/x.yml`"),
        (CHANGES, Reply("nothing to commit, working tree clean\n"), "UNKNOWN", ""),
        (CHANGES, Reply("", "fatal: index file corrupt\n", 128), "UNKNOWN", "index file corrupt"),
        (INSIDE, Reply("false\n\n"), "UNKNOWN", "work tree is not the checkout's directory"),
        (INSIDE, Reply("true\nansible/\n"), "UNKNOWN", "subdirectory `ansible/` of a checkout"),
        (INSIDE, Reply("true\n"), "UNKNOWN", "expected two lines"),
        (SHALLOW, Reply("perhaps\n"), "PASS", ""),
        (HEAD, Reply(stderr=DAMAGED, rc=128), "UNKNOWN", "worktrees/ops"),
        (NAMED, Reply(f"{'a' * 40}\n"), "UNKNOWN", "is also a branch or tag"),
        (NAMED, Reply(stderr="fatal: Needed a single revision\n", rc=128), "UNKNOWN", "Needed"),
        (CONTAINS, Reply(stderr=AMBIGUOUS, rc=128), "UNKNOWN", ""),
        (HIDDEN, Reply("h ansible/site.yml\nS ansible/x.yml\n"), "UNKNOWN", "`ansible/x.yml`"),
        (HIDDEN, Reply("", "fatal: index file corrupt\n", 1), "UNKNOWN", "index file corrupt"),
        (HIDDEN, Reply("", LOCALE, 1), "PASS", ""),
        (HIDDEN, Reply("", "bash: grep: command not found\n", 127), "UNKNOWN", "command missing"),
    ],
)
def test_checkout(command, reply, verdict, message):
    provisioned(command, reply).expect(verdict, message)


@pytest.mark.parametrize("shallow", ["true\n", "?\n"])
def test_a_commit_missing_from_a_shallow_clone_is_inconclusive(shallow):
    world = build_cilium_world()
    world.say(OPS, SHALLOW, Reply(shallow))
    world.say(OPS, CONTAINS, unknown_commit("d553643"))
    assert run_gate(world, "E.0").verdict == "UNKNOWN"


@pytest.mark.parametrize("command", [CONTAINS, REVIEWED])
def test_missing_ancestry_in_a_shallow_clone_is_inconclusive(command):
    world = build_cilium_world()
    world.say(OPS, SHALLOW, Reply("true\n"))
    assert run_gate(world, "E.0").verdict == "PASS"
    world.say(OPS, command, Reply(rc=1))
    run_gate(world, "E.0").expect("UNKNOWN", "fetch --unshallow")


def test_changes_fail_even_if_skipped_files_cannot_be_listed():
    world = build_cilium_world()
    world.say(OPS, CHANGES, Reply(" M ansible/x.yml\n"))
    world.say(OPS, HIDDEN, Reply(silent="ops01: no answer within 15 s"))
    assert run_gate(world, "E.0").verdict == "FAIL"


def test_a_long_list_of_changes_is_truncated():
    outcome = provisioned(CHANGES, Reply("".join(f" M file{n}\n" for n in range(20))))
    assert "file4" in outcome.text
    assert "file5" not in outcome.text
    assert "and 15 more" in outcome.text


def test_without_a_commit_in_the_inventory_the_key_is_named():
    world = build_cilium_world()
    world.cluster = replace(world.cluster, commits={})
    for command in (NAMED, CONTAINS):
        world.say(OPS, command.replace("d553643", "HEAD"), *world.replies.pop((OPS, command)))
    outcome = run_gate(world, "E.0")
    assert (outcome.verdict, "commits: {infrastructure" in outcome.text) == ("UNKNOWN", True)
    world.say(OPS, CHANGES, Reply(" M ansible/x.yml\n"))
    assert run_gate(world, "E.0").verdict == "FAIL"
