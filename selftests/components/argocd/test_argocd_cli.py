"""Tests of the parsers of `argocd` output, and of the version check (G.2)."""

import json
from dataclasses import replace

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.results import ParseError, Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.cli import (
    ArgoCdVersions,
    check_argocd_versions,
    parse_repositories,
    parse_versions,
    redact_url_credential,
)
from selftests.components.argocd.test_application import CLUSTER

GOOD = "v3.4.8+1a2b3c4.dirty"
VERSION = st.from_regex(
    r"v[0-9]{1,2}\.[0-9]{1,2}\.[0-9]{1,2}(\+[0-9a-f]{7}(\.dirty)?)?", fullmatch=True
)


@pytest.mark.thorough
@example(GOOD, "v3.4.8+1a2b3c4", "")
@given(VERSION, VERSION, st.sampled_from(["", "time=x level=warning msg=y\n", "  \n"]))
def test_versions_are_parsed_despite_log_noise(client, server, noise):
    text = f"{noise}argocd: {client}\n{noise}argocd-server: {server}\n"
    assert parse_versions(text) == {"argocd": client, "argocd-server": server}


@pytest.mark.parametrize("text", ["", "argocd-server: v3.4.8\n", "argocd: v1\nargocd: v2\n"])
def test_output_without_one_client_version_is_a_parse_error(text):
    with pytest.raises(ParseError):
        parse_versions(text)


@pytest.mark.parametrize("version", ["v3.4.8", "v3.4.8+1a2b3c4", GOOD, "v3.4.8+"])
def test_the_build_suffix_is_ignored(version):
    assert check_argocd_versions(ArgoCdVersions(version, GOOD), CLUSTER) == ()
    assert check_argocd_versions(ArgoCdVersions(GOOD, version), CLUSTER) == ()


@pytest.mark.parametrize(
    "version",
    ["v3.4.80", "v3.4.80+1", "v3.4.8-rc1+1", "3.4.8", "v3.4", "v3.4.9+v3.4.8", "v13.4.8", "V3.4.8"],
)
def test_another_client_or_server_version_fails(version):
    (finding,) = check_argocd_versions(ArgoCdVersions(version, GOOD), CLUSTER)
    assert "the client is" in finding
    (finding,) = check_argocd_versions(ArgoCdVersions(GOOD, version), CLUSTER)
    assert "the server is" in finding
    assert "then run phase G again" in finding.hint
    assert len(check_argocd_versions(ArgoCdVersions(version, version), CLUSTER)) == 2


def test_an_unknown_server_version_is_inconclusive_unless_the_client_fails():
    with pytest.raises(InconclusiveError, match="silent"):
        check_argocd_versions(ArgoCdVersions(GOOD, Unknown("silent")), CLUSTER)
    assert check_argocd_versions(ArgoCdVersions("v3.4.9", Unknown("silent")), CLUSTER)
    with pytest.raises(InconclusiveError, match="has no `argocd`"):
        check_argocd_versions(ArgoCdVersions(GOOD, GOOD), replace(CLUSTER, versions={}))


SAFE_URLS = [
    "https://github.com/a/b.git",
    "https://github.com:8443/a/b_c~d.git",
    "git@github.com:a/b.git",
    "ssh://git@github.com/a/b.git",
    "ssh://git@github.com:22/a/b.git",
]


@pytest.mark.thorough
@given(
    secret=st.from_regex(r"[A-Za-z0-9]{8,20}", fullmatch=True),
    template=st.sampled_from(
        [
            "https://user:{}@github.com/a/b.git",
            "https://{}@github.com/a/b.git",
            "https://{}:x-oauth-basic@github.com/a/b.git",
            "HTTPS://user:{}@github.com/a/b.git",
            "http://user:{}@github.com:8443/a/b.git",
            "ssh://git:{}@github.com/a/b.git",
            "https://github.com/a/b.git?access_token={}",
            "https://github.com/a/b.git#{}",
            "https:/user:{}@github.com/a/b.git",
            "user:{}@github.com:a/b.git",
            "user:{}@github.com/a/b.git",
            " https://user:{}@github.com/a/b.git",
            "https://user:{}@[::1]/a/b.git",
            "https://us er:{}@github.com/a",
            "oci://user:{}@registry/a",
            "{}",
        ]
    ),
)
def test_a_credential_in_a_url_is_never_kept(secret, template):
    redacted = redact_url_credential(template.format(secret))
    assert secret not in redacted
    assert redacted not in SAFE_URLS


@pytest.mark.thorough
@given(st.text(max_size=60))
def test_any_url_is_shortened_or_kept(url):
    redacted = redact_url_credential(url)
    assert (
        redact_url_credential(redacted) == redacted
        or "(credential)" in redacted
        or redacted.startswith("(not")
    )


def test_a_credential_free_url_is_unchanged():
    listed = json.dumps([{"repo": url} for url in (*SAFE_URLS, "https://u:hush@x/y")])
    assert [row.repo for row in parse_repositories(listed)] == [
        *SAFE_URLS,
        "https://(credential)@x/…",
    ]


@pytest.mark.parametrize("text", ["[]", "null"])
def test_an_empty_repository_list_is_valid(text):
    assert parse_repositories(text) == ()


@pytest.mark.parametrize(
    "text",
    [
        "{}",
        '"x"',
        "[7]",
        '[{"repo": 7}]',
        "[{}]",
        '[{"repo": "x", "connectionState": []}]',
        "TYPE NAME REPO",
        "",
    ],
)
def test_an_invalid_repository_list_is_a_parse_error(text):
    with pytest.raises(ParseError):
        parse_repositories(text)
