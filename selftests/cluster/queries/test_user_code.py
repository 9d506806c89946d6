"""Of a user's command, messages have only the program, and of a long value only the length."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.api import CommandResult, ExecTarget, HostCommand, InconclusiveError, Observer
from rke2_acceptance.cluster.queries.assertions import explain_failure
from rke2_acceptance.cluster.queries.requests import format_kube_request
from rke2_acceptance.cluster.queries.results import excerpt, require_success
from rke2_acceptance.cluster.queries.user_code import omit_arguments, running_test
from rke2_acceptance.cluster.transport.errors import build_command_error
from rke2_acceptance.common.messages.compared_values import hide_long_values
from rke2_acceptance.common.messages.random_words import declare_names
from rke2_acceptance.drills.units import build_services_request
from selftests.components.world import wetopi

KEY = "Tq7vLx2Kd9WmZ4pRb8"
WORDS = "plum-tree-garden-at-night"
UUID = "bb3e1d43-dd92-4c14-83ff-d10236ee21b1"
SHORT = ["USER=ada", "PW=plum", "MODE=prod", "A=1", "B=2"]
PODS = ["shop-frontend", "shop-database"]
EITHER = "assert ('degraded' == 'healthy' or 'degraded' == 'starting')"
SETTINGS = f"PW={WORDS}\nMODE=prod"


@pytest.mark.parametrize(
    ("command", "program"),
    [
        ("/usr/bin/psql -c plum", "psql"),
        ("PW='plum tree' A=b\\ c psql", "psql"),
        ("export PW=plum;psql tree", "psql"),
        ("sudo -n -u etcd /bin/sh -c 'env PW=plum timeout 5 psql tree'", "psql"),
        ("runuser -u etcd -- sh -c 'psql tree'", "psql"),
        ("sudo -p plum psql", "sudo"),
        ("PW=$(echo plum tree) psql", "sh"),
        ("PW=`echo plum tree` psql", "sh"),
        ("PW=${A:-plum tree at} psql", "sh"),
        ("PW='plum tree", "sh"),
        (KEY, "[redacted]"),
        ("", "sh"),
    ],
)
def test_only_the_program_is_left(command, program):
    assert omit_arguments(command) == f"{program} …"


@pytest.mark.parametrize("is_users", [True, False])
def test_a_request_is_private_if_a_users_test_has_written_it(is_users):
    cluster = wetopi()
    with running_test(is_users=is_users):
        assert HostCommand("a", "b", 1).is_private == is_users
        assert Observer(cluster, None).command_on("a", "b").is_private == is_users
        request = ExecTarget("a", "b", "c").build_request("psql", "plum", timeout=1)
        assert ("plum" not in format_kube_request(request)) == is_users
        assert (KEY not in excerpt(f"got {KEY}")) == is_users
        assert not build_services_request(cluster, cluster.nodes[0]).is_private


def test_an_error_has_the_program_and_a_masked_reason():
    request = HostCommand("a", "psql plum", 1, is_private=True)
    result = CommandResult(request, 1, b"", f"refused {KEY}".encode(), datetime.now(UTC), 0)
    with pytest.raises(InconclusiveError) as raised:
        require_success(result)
    for message in map(str, (raised.value, build_command_error(request, "", f"refused {KEY}"))):
        assert "`psql …`" in message
        assert "refused [redacted]" in message
        assert "plum" not in message


@pytest.mark.parametrize(
    ("message", "stored"),
    [
        (f"assert '{WORDS}' == 'plum'", "assert <25 characters> == 'plum'"),
        (f"assert 'a' in \"it's {WORDS}\"", "assert 'a' in <30 characters>"),
        (f"assert [{{1: b'{WORDS}'}}] == []", "assert [{1: <25 bytes>}] == []"),
        (f"assert [{{'a': b'{WORDS}'}}] == []", "assert <2 strings> == []"),
        (f"assert 'a' in {SHORT!r}", "assert 'a' in <5 strings>"),
        (f"assert 'a' in {tuple(SHORT)!r}", "assert 'a' in (<5 strings>)"),
        (f"assert not {[[word] for word in SHORT]!r}", "assert not <5 strings>"),
        (f"{SHORT!r}\nassert not {SHORT!r}", "assert not <5 strings>"),
        (f"got {SHORT!r}\nassert not {SHORT!r}", "got <5 strings>\nassert not <5 strings>"),
        ("assert ['a', 'b]'] == ['c']", "assert ['a', 'b]'] == ['c']"),
        (f"{SHORT!r}\nassert 5 == 0", "assert 5 == 0"),
        (f"no {PODS}\nassert not {PODS}", f"no {PODS}\nassert not <2 strings>"),
        (EITHER, EITHER),
        (f"assert {chr(10) * 23!r}", f"assert {chr(10) * 23!r}"),
        (f"PW={WORDS}\n  MODE=prod\nassert not {SETTINGS!r}", "assert not <38 characters>"),
        (
            f"{WORDS} is down\nassert '{WORDS}' in []",
            f"{WORDS} is down\nassert <25 characters> in []",
        ),
        (f"{WORDS}\nassert '{WORDS}' == 'a'", "assert <25 characters> == 'a'"),
        (f"got {UUID}\nassert '{UUID}' in []", "got <36 characters>\nassert <36 characters> in []"),
        (f"'{WORDS}' != 'a'\n- {WORDS}", "<25 characters> != 'a'\n"),
        (
            "CommandResult(backend=<a>, exit_status=3, command=b'plum')\nassert False",
            "<a command's result, with exit status 3>\nassert False",
        ),
    ],
)
def test_a_long_value_becomes_its_length(message, stored):
    assert hide_long_values(message, AssertionError()) == stored


def test_a_list_of_nodes_is_shown():
    names = ["rke-platform01", "rke-platform02"]
    declare_names(names)
    assert hide_long_values(f"assert not {names}", AssertionError()) == f"assert not {names}"


def test_an_error_keeps_a_missing_key_but_not_what_could_not_be_converted():
    assert WORDS in hide_long_values(repr(WORDS), KeyError())
    assert WORDS not in hide_long_values(repr(WORDS), ValueError())


def test_a_users_assertion_in_a_block_of_the_suite_shows_only_the_length():
    with pytest.raises(AssertionError) as raised, running_test(is_users=True), explain_failure():
        assert WORDS == "a"
    assert "plum" not in str(raised.value)
