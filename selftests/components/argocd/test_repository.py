"""How the repository is registered, and whether it was just reached: G.5."""

import json
from base64 import b64encode
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.components.argocd.cli import (
    RepositoryList,
    parse_repositories,
    redact_url_credential,
)
from rke2_acceptance.components.argocd.repository import (
    RepositorySecret,
    check_repository_connected,
    parse_repository_secrets,
)
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.clock import Skew
from rke2_acceptance.queries.results import ParseError, Unknown
from selftests.components.argocd.test_application import CLOCK, CLUSTER, READ, URL, at

OURS = RepositorySecret("repo-infra-https", URL, "git", True, True, False)
BARE = URL.removesuffix(".git")


def row(status="Successful", tried=0, message="", **more):
    attempted = None if tried is None else at(tried)
    state = {"status": status, "message": message, "attemptedAt": attempted}
    return {"repo": URL, "type": "git", "connectionState": state} | more


def beside(url):
    return [OURS, replace(OURS, name="repo-1", url=url)]


def judged(rows, registered=(OURS,), clock=CLOCK, cluster=CLUSTER):
    seen = RepositoryList(parse_repositories(json.dumps(rows)), READ)
    return check_repository_connected(seen, registered, clock, cluster)


def test_a_repository_that_was_just_reached_passes():
    assert judged([row()]) == judged([row(project="platform")]) == ()
    assert judged([row()], beside(URL.replace("infrastructure", "docs"))) == ()


@pytest.mark.parametrize(
    ("rows", "registered"),
    [
        ([], [OURS]),
        ([row(), row()], [OURS]),
        ([row("Failed", message="no\nG.5 PASS\x1b[2J")], [OURS]),
        ([row("Failed", tried=None)], [OURS]),
        ([row(repo="git@github.com:wetopi-platform/infrastructure.git")], [OURS]),
        ([row(project="default")], [OURS]),
        ([row(type="oci")], [OURS]),
        ([row()], []),
        # As Argo CD compares URLs, all of these are the same one.
        *(([row()], beside(same)) for same in (URL, BARE, URL.upper(), f"{BARE}/")),
        ([row()], beside(redact_url_credential(URL.replace("://", "://daxter:not-a-token@")))),
        ([row()], [replace(OURS, name="repo-1")]),
        ([row()], [replace(OURS, url="https://(credential)@github.com/a.git")]),
        ([row()], [replace(OURS, type="helm")]),
        ([row()], [replace(OURS, created_by_cli=True)]),
        *(([row()], [replace(OURS, **{key: False})]) for key in ("username", "password")),
    ],
)
@pytest.mark.parametrize("clock", [CLOCK, Unknown("silent")])
def test_what_is_not_reached_or_not_registered_so_fails_in_one_line(rows, registered, clock):
    assert {each.isprintable() for each in judged(rows, registered, clock)} == {True}


@pytest.mark.parametrize(
    ("seen", "more", "why"),
    [
        *((row(state), {}, "connection is") for state in ("Unknown", "", "successful")),
        *((row(tried=tried), {}, "did not try it anew") for tried in (-3000, -2)),
        (row(tried=30), {}, "in the future"),
        (row(tried=None), {}, "does not tell when"),
        (row(), {"clock": Unknown("rke-platform02 is silent")}, "platform02 is silent"),
        (row(), {"cluster": replace(CLUSTER, names={})}, "argocd_repository_secret"),
    ],
)
def test_what_is_not_known_just_now_is_undecided(seen, more, why):
    with pytest.raises(InconclusiveError, match=why):
        judged([seen], **more)


@given(ahead=st.floats(-1e6, 1e6), within=st.floats(0.0, 0.5))
def test_the_attempt_is_judged_by_the_clock_that_wrote_it(ahead, within):
    assert judged([row(tried=ahead + 0.5)], clock=Skew(ahead, within)) == ()
    with pytest.raises(InconclusiveError, match="the hard refresh did not try it anew"):
        judged([row(tried=ahead - 119.5)], clock=Skew(ahead, within))


def registrations(data):
    about = {"name": "repo", "annotations": {"managed-by": "argocd.argoproj.io"}}
    listed = {"kind": "SecretList", "items": [{"metadata": about, "data": data}]}
    return parse_repository_secrets(json.dumps(listed))


def test_no_value_of_a_registration_is_kept():
    data = {"url": URL, "type": "git", "password": "hush-hush"}
    seen = registrations({key: b64encode(text.encode()).decode() for key, text in data.items()})
    assert seen == (RepositorySecret("repo", URL, "git", False, True, True),)


@pytest.mark.parametrize("value", ["hush-hush!", "//79", "hush-a", 86753])
def test_a_registration_that_is_no_base64_is_no_answer_and_quotes_nothing(value):
    with pytest.raises(ParseError) as misread:
        registrations({"password": value})
    assert str(value) not in str(misread.value)
