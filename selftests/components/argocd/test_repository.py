"""Tests of G.5, which checks how the repository is registered and that it is reachable."""

import json
from base64 import b64encode
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.host.clocks import Skew
from rke2_acceptance.cluster.queries.results import ParseError, Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.cli import (
    RepositoryList,
    parse_repositories,
    redact_url_credential,
)
from rke2_acceptance.components.argocd.repository import (
    RepositorySecret,
    check_repository_connected,
    list_repository_warnings,
    parse_repository_secrets,
)
from selftests.components.argocd.test_application import CLOCK, CLUSTER, READ, URL, at

EXPECTED_SECRET = RepositorySecret("repo-infra-https", URL, "git", True, True, False)
BARE = URL.removesuffix(".git")


def connection(status="Successful", tried=0, message="", **more):
    attempted = None if tried is None else at(tried)
    state = {"status": status, "message": message, "attemptedAt": attempted}
    return {"repo": URL, "type": "git", "connectionState": state} | more


def with_second_secret(url):
    return [EXPECTED_SECRET, replace(EXPECTED_SECRET, name="repo-1", url=url)]


def check_repositories(rows, registered=(EXPECTED_SECRET,), clock=CLOCK, cluster=CLUSTER):
    repositories = RepositoryList(parse_repositories(json.dumps(rows)), READ)
    return check_repository_connected(repositories, registered, clock, cluster)


def test_a_repository_that_was_just_reached_passes():
    assert (
        check_repositories([connection()])
        == check_repositories([connection(project="platform")])
        == ()
    )
    assert (
        check_repositories(
            [connection()], with_second_secret(URL.replace("infrastructure", "docs"))
        )
        == ()
    )


@pytest.mark.parametrize(
    ("rows", "registered"),
    [
        ([], [EXPECTED_SECRET]),
        ([connection(), connection()], [EXPECTED_SECRET]),
        ([connection("Failed", message="no\nG.5 PASS\x1b[2J")], [EXPECTED_SECRET]),
        ([connection("Failed", tried=None)], [EXPECTED_SECRET]),
        ([connection(repo="git@github.com:wetopi-platform/infrastructure.git")], [EXPECTED_SECRET]),
        ([connection(project="default")], [EXPECTED_SECRET]),
        ([connection(type="oci")], [EXPECTED_SECRET]),
        ([connection()], []),
        # Argo CD treats all of these URLs as equal.
        *(
            ([connection()], with_second_secret(same))
            for same in (URL, BARE, URL.upper(), f"{BARE}/")
        ),
        (
            [connection()],
            with_second_secret(redact_url_credential(URL.replace("://", "://daxter:not-a-token@"))),
        ),
        ([connection()], [replace(EXPECTED_SECRET, name="repo-1")]),
        ([connection()], [replace(EXPECTED_SECRET, url="https://(credential)@github.com/a.git")]),
        ([connection()], [replace(EXPECTED_SECRET, type="helm")]),
        ([connection("Failed")], [replace(EXPECTED_SECRET, created_by_cli=True)]),
        *(
            ([connection()], [replace(EXPECTED_SECRET, **{key: False})])
            for key in ("has_username", "has_password")
        ),
    ],
)
@pytest.mark.parametrize("clock", [CLOCK, Unknown("silent")])
def test_an_unreachable_or_misregistered_repository_fails_in_one_line(rows, registered, clock):
    assert {finding.isprintable() for finding in check_repositories(rows, registered, clock)} == {
        True
    }


@pytest.mark.parametrize(
    ("entry", "options", "message"),
    [
        *((connection(state), {}, "connection is") for state in ("Unknown", "", "successful")),
        *((connection(tried=tried), {}, "did not test it again") for tried in (-3000, -2)),
        (connection(tried=30), {}, "in the future"),
        (connection(tried=None), {}, "does not report when"),
        (connection(), {"clock": Unknown("rke-platform02 is silent")}, "platform02 is silent"),
        (connection(), {"cluster": replace(CLUSTER, names={})}, "argocd_repository_secret"),
    ],
)
def test_an_unknown_or_stale_state_is_inconclusive(entry, options, message):
    with pytest.raises(InconclusiveError, match=message):
        check_repositories([entry], **options)


@given(ahead=st.floats(-1e6, 1e6), within=st.floats(0.0, 0.5))
def test_the_age_of_the_attempt_uses_the_servers_clock(ahead, within):
    assert check_repositories([connection(tried=ahead + 0.5)], clock=Skew(ahead, within)) == ()
    with pytest.raises(InconclusiveError, match="the hard refresh did not test it again"):
        check_repositories([connection(tried=ahead - 119.5)], clock=Skew(ahead, within))


def parse_secret_with(data):
    metadata = {"name": "repo", "annotations": {"managed-by": "argocd.argoproj.io"}}
    listed = {"kind": "SecretList", "items": [{"metadata": metadata, "data": data}]}
    return parse_repository_secrets(json.dumps(listed))


def test_no_value_of_a_registration_is_kept():
    data = {"url": URL, "type": "git", "password": "hush-hush"}
    secrets = parse_secret_with(
        {key: b64encode(text.encode()).decode() for key, text in data.items()}
    )
    assert secrets == (RepositorySecret("repo", URL, "git", False, True, True),)


@pytest.mark.parametrize("value", ["hush-hush!", "//79", "hush-a", 86753])
def test_invalid_base64_is_a_parse_error_that_quotes_no_value(value):
    with pytest.raises(ParseError) as raised:
        parse_secret_with({"password": value})
    assert str(value) not in str(raised.value)


def test_an_empty_message_is_not_quoted():
    with pytest.raises(InconclusiveError) as raised:
        check_repositories([connection("Unknown")])
    assert "nothing" not in str(raised.value)


def test_a_secret_that_argo_cd_has_written_only_warns():
    secrets = [replace(EXPECTED_SECRET, created_by_cli=True)]
    assert check_repositories([connection()], secrets) == ()
    assert len(list_repository_warnings(secrets, CLUSTER)) == 1
    assert list_repository_warnings([EXPECTED_SECRET], CLUSTER) == []


def test_the_url_may_lack_its_git_suffix():
    assert check_repositories([connection(repo=BARE)], [replace(EXPECTED_SECRET, url=BARE)]) == ()
