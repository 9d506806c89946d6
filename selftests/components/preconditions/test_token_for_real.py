"""Tests of 0.4 with real Git and a real shell: invalid tokens, and tokens that Git has tracked."""

import pytest

from rke2_acceptance.components.preconditions.token_file import TokenFiles, check_join_token_file
from selftests.components.preconditions.git_helpers import (
    Checkout,
    LocalClient,
    clone,
    get_outcome,
    make_checkout,
)

TOKEN = b"0123456789abcdef0123456789ABCDEF\n"


def check_token(cluster):
    return get_outcome(
        lambda: check_join_token_file(TokenFiles(cluster, LocalClient()).join_token())
    )


@pytest.fixture
def checkout(tmp_path):
    return make_checkout(tmp_path / "infrastructure")


def with_token(checkout, content=TOKEN, mode=0o600):
    path = checkout.path / "node-token"
    path.write_bytes(content)
    path.chmod(mode)
    return path


@pytest.mark.thorough
@pytest.mark.parametrize("content", [TOKEN, TOKEN[:-1], TOKEN.lower(), TOKEN.upper()])
def test_a_private_token_is_good(content, checkout):
    path = with_token(checkout, content)
    assert check_token(checkout.cluster(node_token=path)) == ("PASS", "")
    indirect_path = checkout.path / "ansible" / ".." / "node-token"
    assert check_token(checkout.cluster(node_token=indirect_path)) == ("PASS", "")
    link = checkout.path.with_name("link")
    link.symlink_to(checkout.path)
    linked_cluster = Checkout(link, checkout.commits).cluster(node_token=link / "node-token")
    assert check_token(linked_cluster) == ("PASS", "")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "content",
    [
        b"",
        TOKEN[:-2] + b"\n",
        TOKEN[:-1] + b"0\n",
        TOKEN[:-1] + b"0",
        TOKEN[:-1] + b"\r\n",
        TOKEN + b"\n",
        TOKEN[:-1] + b"\0",
        b"\n" + TOKEN[:-1],
        b" " + TOKEN[1:],
        b"\xef\xbb\xbf" + TOKEN,
        TOKEN + TOKEN,
        TOKEN.replace(b"f", b"g"),
    ],
)
def test_nothing_but_32_hex_characters_is_a_token(content, checkout):
    outcome = check_token(checkout.cluster(node_token=with_token(checkout, content)))
    assert outcome[0] == "FAIL"
    assert "of 32 hex characters" in outcome[1]
    for line in content.split():
        assert line.decode("latin-1") not in outcome[1]


@pytest.mark.parametrize("mode", [0o640, 0o604, 0o400, 0o700, 0o4600])
def test_any_other_mode_is_wrong(mode, checkout):
    outcome = check_token(checkout.cluster(node_token=with_token(checkout, mode=mode)))
    assert outcome[0] == "FAIL"


def test_a_symbolic_link_to_a_token_fails(checkout):
    path = with_token(checkout)
    real = path.rename(checkout.path.with_name("real"))
    path.symlink_to(real)
    assert "symbolic link" in check_token(checkout.cluster(node_token=path))[1]


def test_a_token_outside_the_checkout_is_inconclusive(checkout):
    real = with_token(checkout).rename(checkout.path.with_name("real"))
    outcome = check_token(checkout.cluster(node_token=real))
    assert outcome[0] == "UNKNOWN"
    assert "outside repository" in outcome[1]


def removed_before_the_merge(checkout):
    checkout.git("checkout", "-q", "-b", "side")
    checkout.git("add", "-f", "node-token")
    checkout.git("commit", "-q", "-m", "Oops")
    checkout.git("rm", "-q", "--cached", "node-token")
    checkout.git("commit", "-q", "-m", "Take it back")
    checkout.git("checkout", "-q", "main")
    checkout.commit("Meanwhile", **{"other.yml": "---\n"})
    checkout.git("merge", "-q", "--no-ff", "side", "-m", "Merge")
    checkout.git("branch", "-q", "-D", "side")


def in_the_index(checkout):
    checkout.git("add", "-f", "node-token")


def stashed(checkout):
    checkout.git("add", "-f", "node-token")
    checkout.git("stash", "-q")
    with_token(checkout)


def committed_by_another_name(checkout):
    checkout.write("old-token", (checkout.path / "node-token").read_text())
    checkout.commit("Oops")
    (checkout.path / "old-token").unlink()
    checkout.commit("Take it back")


def removed_behind_a_graft(checkout):
    begin = checkout.commits[-1]
    checkout.git("add", "-f", "node-token")
    checkout.commit("Oops")
    checkout.git("rm", "-q", "--cached", "node-token")
    checkout.write(".git/info/grafts", f"{checkout.commit('Take it back')} {begin}\n")


@pytest.mark.parametrize(
    "state",
    [
        *(removed_before_the_merge, in_the_index, stashed),
        *(committed_by_another_name, removed_behind_a_graft),
    ],
)
def test_a_token_that_git_ever_had_is_exposed(state, checkout):
    path = with_token(checkout)
    state(checkout)
    outcome = check_token(checkout.cluster(node_token=path))
    assert outcome[0] == "FAIL"
    assert "treat the token as exposed" in outcome[1]


@pytest.mark.thorough
def test_a_directory_named_like_a_glob_does_not_hide_the_token(tmp_path):
    checkout = make_checkout(tmp_path / "[infra]*")
    path = with_token(checkout)
    assert check_token(checkout.cluster(node_token=path)) == ("PASS", "")
    removed_before_the_merge(checkout)
    assert check_token(checkout.cluster(node_token=path))[0] == "FAIL"


def test_a_shallow_clone_is_inconclusive(checkout):
    shallow = clone(checkout, "--depth", "1")
    outcome = check_token(shallow.cluster(node_token=with_token(shallow)))
    assert outcome[0] == "UNKNOWN"
    assert "shallow clone" in outcome[1]
