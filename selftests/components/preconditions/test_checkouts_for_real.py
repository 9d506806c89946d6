"""Tests of 0.1 and 0.2 with real Git: hidden changes and forged histories."""

import os
import shutil
from dataclasses import replace

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.preconditions import checkouts
from rke2_acceptance.components.preconditions.checkouts import Checkouts
from selftests.components.gate_runner import raise_not_attested
from selftests.components.preconditions.git_helpers import (
    Checkout,
    LocalClient,
    clone,
    get_outcome,
    make_checkout,
)
from selftests.components.world import wetopi
from tests.phase_0 import test_gates as phase_0


def check_checkout(cluster):
    query = Checkouts(cluster, LocalClient()).infrastructure
    return get_outcome(lambda: checkouts.check_infrastructure_checkout(query()))


@pytest.fixture
def checkout(tmp_path):
    return make_checkout(tmp_path / "infrastructure")


def detached(checkout):
    checkout.git("checkout", "-q", "--detach")


def in_a_worktree(checkout):
    target = checkout.path.with_name("worktree")
    checkout.git("worktree", "add", "-q", "--detach", str(target))
    return Checkout(target, checkout.commits)


def ignored_files(checkout):
    checkout.write("node-token", "0123456789abcdef\n")


@pytest.mark.parametrize("state", [detached, in_a_worktree, clone, ignored_files])
def test_the_location_and_origin_of_a_checkout_do_not_matter(state, checkout):
    repository = state(checkout) or checkout
    assert check_checkout(repository.cluster()) == ("PASS", "")


def assumed_unchanged(checkout):
    checkout.git("update-index", "--assume-unchanged", "ansible/site.yml")
    checkout.write("ansible/site.yml", "changed\n")


def skip_worktree(checkout):
    checkout.git("update-index", "--skip-worktree", "ansible/site.yml")
    checkout.write("ansible/site.yml", "changed\n")


def commit_disconnected_in_a_shallow_clone(checkout):
    checkout.git("config", "uploadpack.allowAnySHA1InWant", "true")
    repository = clone(checkout, "--depth", "1")
    repository.git("fetch", "-q", "--depth", "1", "origin", checkout.commits[1])
    return repository


def shallow_clone(checkout):
    return clone(checkout, "--depth", "1")


def orphan_head_in_a_shallow_clone(checkout):
    repository = clone(checkout, "--depth", "1")
    repository.git("checkout", "-q", "--orphan", "other")
    repository.git("commit", "-q", "-m", "Other")
    return repository


def worktree_without_its_repository(checkout):
    repository = in_a_worktree(checkout)
    shutil.rmtree(checkout.path)
    return repository


def tag_named_like_the_commit(checkout):
    checkout.git("tag", checkout.commits[1][:10], checkout.commits[0])


def nothing_checked_out(checkout):
    target = checkout.path.with_name("unborn")
    target.mkdir()
    repository = Checkout(target, checkout.commits)
    repository.git("init", "-q")
    return repository


def broken_configuration(checkout):
    checkout.write(".git/config", "[core\n")


def never_fetched(checkout):
    checkout.git("update-ref", "-d", "refs/remotes/origin/main")


def another_work_tree(checkout):
    clean = shutil.copytree(checkout.path, checkout.path.with_name("clean"))
    shutil.rmtree(clean / ".git")
    checkout.git("config", "core.worktree", str(clean))
    checkout.write("ansible/site.yml", "changed\n")


def subdirectory_with_a_hidden_change_outside(checkout):
    checkout.git("update-index", "--assume-unchanged", "README.md")
    checkout.write("README.md", "changed\n")
    return Checkout(checkout.path / "ansible", checkout.commits)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "state",
    [
        another_work_tree,
        subdirectory_with_a_hidden_change_outside,
        assumed_unchanged,
        skip_worktree,
        commit_disconnected_in_a_shallow_clone,
        shallow_clone,
        orphan_head_in_a_shallow_clone,
        worktree_without_its_repository,
        tag_named_like_the_commit,
        nothing_checked_out,
        broken_configuration,
        never_fetched,
    ],
)
def test_an_unverifiable_checkout_is_inconclusive(state, checkout):
    repository = state(checkout) or checkout
    outcome = check_checkout(repository.cluster())
    assert outcome[0] == "UNKNOWN", outcome


def changed_behind_a_monitor(checkout):
    hook = checkout.path.with_name("monitor")
    hook.write_text("#!/bin/sh\nprintf 'token\\0'\n")
    hook.chmod(0o755)
    checkout.git("config", "core.fsmonitor", str(hook))
    checkout.git("config", "core.fsmonitorHookVersion", "2")
    checkout.git("status")
    checkout.git("status")
    checkout.write("ansible/site.yml", "changed behind its back\n")


def changed_in_a_submodule(checkout):
    other = make_checkout(checkout.path.with_name("other"))
    allowed = ("-c", "protocol.file.allow=always")
    checkout.git(*allowed, "submodule", "add", "-q", str(other.path), "sub")
    checkout.git("config", "-f", ".gitmodules", "submodule.sub.ignore", "all")
    checkout.commit("Add a submodule")
    checkout.fetch()
    checkout.write("sub/README.md", "changed\n")


def untracked_by_configuration(checkout):
    checkout.git("config", "status.showUntrackedFiles", "no")
    checkout.write("ansible/own.yml", "---\n")


def hostile_names(checkout):
    checkout.git("config", "core.quotePath", "false")
    for name in (b"caf\xe9", b"a\nb\x1b[31m", "c\u2028d".encode()):
        (checkout.path / os.fsdecode(name)).touch()


def forged_parent(checkout):
    checkout.git("checkout", "-q", "--orphan", "forged")
    forged = checkout.commit("Forged", **{"ansible/site.yml": "changed\n"})
    checkout.commits.pop()
    checkout.git("replace", "--graft", forged, checkout.commits[-1])
    checkout.fetch(forged)


def graft(checkout, line):
    checkout.write(".git/info/grafts", f"{line}\n")


def grafted_parent(checkout):
    checkout.git("checkout", "-q", "--orphan", "forged")
    forged = checkout.commit("Forged", **{"ansible/site.yml": "changed\n"})
    checkout.commits.pop()
    graft(checkout, f"{forged} {checkout.commits[-1]}")
    checkout.fetch(forged)


def grafted_into_main(checkout):
    checkout.git("checkout", "-q", "-b", "side")
    unreviewed = checkout.commit("Nobody's")
    checkout.commits.pop()
    graft(checkout, f"{checkout.commits[-1]} {checkout.commits[1]} {unreviewed}")


def replaced_with_the_same_mtime(checkout):
    checkout.git("config", "core.trustctime", "false")
    checkout.git("config", "core.checkStat", "minimal")
    path, long_ago = checkout.path / "ansible/site.yml", (0, 0)
    os.utime(path, long_ago)
    checkout.git("status")
    path.rename(checkout.path.with_name("site.yml"))
    path.write_text("+++\n")
    os.utime(path, long_ago)


def newer_than_what_was_fetched(checkout):
    checkout.commit("Newer")


def deleted(checkout):
    shutil.rmtree(checkout.path)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("state", "reason"),
    [
        (changed_behind_a_monitor, "M ansible/site.yml"),
        (changed_in_a_submodule, "M sub"),
        (untracked_by_configuration, "?? ansible/own.yml"),
        (hostile_names, r"\033[31m"),
        (forged_parent, "nor a descendant"),
        (grafted_parent, "nor a descendant"),
        (grafted_into_main, "not on origin/main as last fetched"),
        (replaced_with_the_same_mtime, "M ansible/site.yml"),
        (newer_than_what_was_fetched, "not on origin/main as last fetched"),
        (deleted, "there is no checkout"),
    ],
)
def test_hidden_changes_and_forged_histories_fail(state, reason, checkout):
    state(checkout)
    outcome = check_checkout(checkout.cluster())
    assert outcome[0] == "FAIL", outcome
    assert reason in outcome[1]
    assert "\x1b" not in outcome[1]


def test_the_fix_must_touch_the_tasks_of_both_roles(checkout):
    files = ("docs/rke2-server/README.md", "ansible/roles/rke2-agent/tasks/x.yml")
    other = checkout.commit("Speak of both roles", **dict.fromkeys(files, "x\n"))
    checkout.fetch()
    cluster = replace(checkout.cluster(), commits={"infrastructure": other})
    outcome = check_checkout(cluster)
    assert outcome[0] == "FAIL"
    assert "does not touch the tasks of role rke2-server" in outcome[1]


def test_the_check_does_not_write_the_index(checkout):
    index = checkout.path / ".git/index"
    os.utime(checkout.path / "ansible/site.yml")
    before = index.stat()
    assert check_checkout(checkout.cluster())[0] == "PASS"
    after = index.stat()
    # The access time is not compared, because the index is read.
    assert (after.st_ino, after.st_mtime_ns) == (before.st_ino, before.st_mtime_ns)


def test_missing_git_is_not_reported_as_a_missing_checkout(checkout, monkeypatch):
    cluster = checkout.cluster()
    monkeypatch.setenv("PATH", "/nowhere")
    outcome = check_checkout(cluster)
    assert outcome[0] == "UNKNOWN"
    assert "command missing" in outcome[1]


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("docs/decisions", "PASS"),
        ("decisions", "PASS"),
        ("docs/superseded", "FAIL"),
        ("docs/my-decisions", "FAIL"),
    ],
)
def test_adrs_must_be_in_the_decisions_directory(path, expected, checkout):
    names = ("ADR-0004-rke2-api-endpoint.md", "ADR-0005-cilium-first-addon.md")
    checkout.commit("Decide", **{f"{path}/{name}": "Accepted.\n" for name in names})
    docs = Checkouts(checkout.cluster(), LocalClient()).docs()
    assert get_outcome(lambda: checkouts.check_required_adrs_merged(docs))[0] == expected


@pytest.mark.parametrize(
    ("name", "verdict"),
    [
        ("ceph-leg.tfplan", "PASS"),
        ("ansible/ceph-leg.tfplan", "PASS"),
        ("ansible/.terraform/modules/modules.json", "PASS"),
        ("ansible/override.tf", "FAIL"),
        ("ansible/ceph-leg.tfplan.tf", "FAIL"),
    ],
)
def test_only_the_files_that_tofu_leaves_may_be_untracked(checkout, name, verdict):
    checkout.write(name, "content\n")

    assert check_checkout(replace(checkout.cluster(), tofu=wetopi().tofu))[0] == verdict


def test_a_saved_plan_does_not_excuse_a_hidden_change(checkout):
    checkout.write("ansible/ceph-leg.tfplan", "content\n")
    assumed_unchanged(checkout)

    assert check_checkout(replace(checkout.cluster(), tofu=wetopi().tofu))[0] == "UNKNOWN"


@pytest.mark.parametrize(
    ("name", "hides_a_change", "verdict"),
    [
        ("connectivity-test.log", False, "PASS"),
        ("connectivity-test.log", True, "UNKNOWN"),
        ("ansible/group_vars/all.yml", False, "FAIL"),
        ("ansible/ansible.cfg", False, "FAIL"),
        ("ansible/roles/rke2-server/vars/main.yml", False, "FAIL"),
        ("ansible/roles/rke2-server/tasks/main.yml.orig", False, "PASS"),
    ],
)
def test_an_untracked_file_only_warns_unless_ansible_loads_it(
    checkout, name, hides_a_change, verdict
):
    checkout.write(name, "content\n")
    if hides_a_change:
        assumed_unchanged(checkout)
    state = Checkouts(checkout.cluster(), LocalClient()).infrastructure().checkout
    applied = checkouts.without_untracked_files(state)

    assert get_outcome(lambda: checkouts.check_checkout_clean_and_reviewed(applied))[0] == verdict
    assert bool(checkouts.list_untracked_file_warnings(state)) is (verdict != "FAIL")

    tracked, (warning,) = checkouts.allow_untracked_files(state)
    after_done, *_ = get_outcome(lambda: checkouts.check_checkout_clean_and_reviewed(tracked))
    assert after_done == ("UNKNOWN" if hides_a_change else "PASS")
    assert "has untracked files" in warning


def run_docs_gate(cluster, statement):
    queries = Checkouts(cluster, LocalClient())
    phase_0.test_the_decisions_are_merged(queries, statement, cluster, {}.__setitem__)


@pytest.mark.parametrize("has_path", [True, False])
def test_without_a_clone_the_decisions_need_an_attestation(tmp_path, has_path):
    cluster = replace(wetopi(), controller={"docs": tmp_path / "docs"} if has_path else {})

    run_docs_gate(cluster, lambda: "attested")
    with pytest.raises(InconclusiveError, match="clone the docs"):
        run_docs_gate(cluster, raise_not_attested)


def test_an_attestation_does_not_excuse_a_clone_that_lacks_the_decisions(checkout):
    cluster = replace(wetopi(), controller={"docs": checkout.path})

    with pytest.raises(AssertionError, match="the docs have no decisions/"):
        run_docs_gate(cluster, lambda: "attested")
