"""A node may start only with a token that the cluster accepts for its role."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.setting_values import TokenDigest, parse_token
from rke2_acceptance.components.nodes.start_rules import tokens
from rke2_acceptance.components.nodes.tokens import (
    PasswdState,
    _parse_agent_row,
    parse_passwd_state,
)
from selftests.components.nodes.fake_queries import (
    NO_ANSWER,
    WITHOUT_ETCD,
    assert_findings,
    build_context,
    parse_startup,
    run,
)
from selftests.components.nodes.stock_hosts import AGENT, SERVER

TOKEN = TokenDigest("server", "ca", is_bootstrap=False)
AGENT_TOKEN = replace(TOKEN, password="agent")
OTHER = replace(TOKEN, password="other")
BOOTSTRAP = replace(OTHER, is_bootstrap=True)
OTHER_CA = replace(TOKEN, authority="other")
JOINS = "server: https://192.0.2.1:9345"
CERTIFICATE = {f"{DATA_DIR}/agent/client-kubelet.crt": ""}


def check(
    node,
    token,
    text="",
    *,
    server_token=TOKEN,
    agent_token=AGENT_TOKEN,
    configured=None,
    passwd=PasswdState.INTACT,
    set_aside=None,
    files=None,
    **options,
):
    """Check a node with this `token`, whose other tokens are the cluster's by default."""
    in_settings = {"token": token, "agent-token": agent_token} | (configured or {})
    ctx = build_context(
        files=files,
        settings=parse_startup(text, node),
        configured=lambda _, key: in_settings[key],
        stored=TOKEN,
        passwd_state=passwd,
        set_aside=set_aside,
    )
    current = {"token": (SERVER, server_token), "agent-token": (SERVER, agent_token)}
    return tokens.check_node_token(ctx, current, node, **options)


@pytest.mark.parametrize(
    ("node", "token", "expected"),
    [
        (SERVER, TOKEN, ""),
        (SERVER, replace(TOKEN, authority=""), ""),
        (SERVER, AGENT_TOKEN, "FAIL: is not the cluster's server token"),
        (SERVER, BOOTSTRAP, "FAIL: is not the cluster's server token"),
        (SERVER, OTHER_CA, "WARN: another CA"),
        (WITHOUT_ETCD, OTHER_CA, "FAIL: another CA"),
        (AGENT, TOKEN, ""),
        (AGENT, AGENT_TOKEN, ""),
        (AGENT, BOOTSTRAP, ""),
        (AGENT, OTHER, "FAIL: is not the cluster's;"),
        (AGENT, OTHER_CA, "FAIL: another CA"),
    ],
)
def test_the_token_must_fit_the_role(node, token, expected):
    assert_findings(check(node, token, JOINS), expected)


def test_the_ca_is_not_compared_if_the_cluster_s_token_does_not_name_one():
    assert_findings(check(AGENT, OTHER_CA, server_token=replace(TOKEN, authority="")))


@pytest.mark.parametrize(
    ("node", "text", "expected"),
    [
        (SERVER, "", ""),
        (SERVER, JOINS, "WARN: starts only while it has its data"),
        (SERVER, "token-file: /etc/token", "FAIL: is missing or empty"),
        (WITHOUT_ETCD, "", ""),
        (WITHOUT_ETCD, JOINS, "FAIL: it has no token"),
        (AGENT, "", "FAIL: it has no token"),
    ],
)
def test_only_a_server_that_need_not_log_in_can_use_its_stored_token(node, text, expected):
    assert_findings(check(node, None, text), expected)


def test_a_joining_server_without_any_token_fails():
    ctx = build_context(
        settings=parse_startup(JOINS), configured=None, stored=None, passwd_state=None
    )
    current = dict.fromkeys(["token", "agent-token"], (SERVER, TOKEN))
    steps = tokens.check_node_token(ctx, current, SERVER)
    assert_findings(steps, "FAIL: it has no token")


@pytest.mark.parametrize(
    ("node", "agent_token", "text", "expected"),
    [
        (SERVER, AGENT_TOKEN, "", "/server/token"),
        (AGENT, AGENT_TOKEN, "", "/server/agent-token"),
        (AGENT, TOKEN, "", "/server/token"),
        (AGENT, TOKEN, "", "set `token` in RKE2's configuration"),
        (AGENT, TOKEN, "token-file: /etc/token", "set /etc/token"),
    ],
)
def test_the_advice_names_the_token_for_the_role_and_its_place(node, agent_token, text, expected):
    assert_findings(check(node, OTHER, text, agent_token=agent_token), f"FAIL: {expected}")


@pytest.mark.parametrize(
    ("token", "has_node_object", "expected"),
    [
        (OTHER, True, "WARN: with its certificate"),
        (OTHER, False, "FAIL: is not the cluster's"),
        (replace(OTHER, authority="other"), True, "FAIL: is not the cluster's"),
        (replace(OTHER, is_malformed=True), True, "FAIL: is not the cluster's"),
        (None, True, "FAIL: it has no token"),
        (AGENT_TOKEN, True, ""),
    ],
)
def test_a_joined_agent_does_not_need_the_right_password(token, has_node_object, expected):
    steps = check(AGENT, token, files=CERTIFICATE, has_node_object=has_node_object)
    assert_findings(steps, expected)


@pytest.mark.parametrize(
    ("current", "configured", "text", "expected"),
    [
        (AGENT_TOKEN, AGENT_TOKEN, "", ""),
        (TOKEN, None, "", ""),
        (TOKEN, TOKEN, "", ""),
        (AGENT_TOKEN, OTHER, "", "FAIL: set `agent-token` in RKE2's configuration"),
        (AGENT_TOKEN, OTHER, "agent-token-file: /etc/t", "FAIL: set /etc/t"),
        (AGENT_TOKEN, None, "", "FAIL: /server/agent-token"),
        (TOKEN, OTHER, "", "FAIL: remove `agent-token` in"),
        (TOKEN, OTHER, "agent-token-file: /etc/t", "FAIL: remove `agent-token-file` in"),
    ],
)
def test_the_agent_token_must_not_change(current, configured, text, expected):
    steps = check(SERVER, TOKEN, text, agent_token=current, configured={"agent-token": configured})
    assert_findings(steps, expected)


@pytest.mark.parametrize(
    ("passwd", "configured", "expected"),
    [
        (PasswdState.REWRITTEN, AGENT_TOKEN, ["FAIL: sudo mv"]),
        (PasswdState.REWRITTEN, None, ["WARN: no server shows", "FAIL: sudo mv"]),
        (PasswdState.MISSING, None, ["WARN: no server shows"]),
        (PasswdState.MISSING, AGENT_TOKEN, ["WARN: no server shows"]),
    ],
)
def test_servers_that_have_all_started_with_a_new_agent_token(passwd, configured, expected):
    steps = check(SERVER, TOKEN, passwd=passwd, configured={"agent-token": configured})
    assert_findings(steps, *expected)


@pytest.mark.parametrize(
    ("configured", "expected"),
    [(AGENT_TOKEN, "FAIL: take back the change"), (None, "WARN: no server shows")],
)
def test_the_token_of_a_file_that_was_moved_aside_must_be_taken_back(configured, expected):
    options = {"passwd": PasswdState.MISSING, "set_aside": AGENT_TOKEN}
    assert_findings(
        check(SERVER, TOKEN, configured={"agent-token": configured}, **options), expected
    )


def test_a_file_that_was_moved_aside_needlessly_can_be_moved_back():
    options = {"passwd": PasswdState.MISSING, "set_aside": TOKEN}
    steps = check(SERVER, TOKEN, configured={"agent-token": None}, **options)
    assert_findings(steps, f"FAIL: sudo mv -n {DATA_DIR}/server/passwd {DATA_DIR}/server/cred/")


@pytest.mark.parametrize(("field", "token"), [("a-b", "a-b"), ('"a,b"', "a,b"), ('"a""b"', 'a"b')])
def test_the_file_that_was_moved_aside_is_read_as_csv(field, token):
    file = PrivateFile("passwd", f"{field},node,node,rke2:agent\n".encode())
    assert _parse_agent_row(file).password == parse_token(token).password


@pytest.mark.parametrize(
    ("passwd", "key", "egress", "expected"),
    [
        (100, 100, 100, PasswdState.INTACT),
        (100, 100, 900, PasswdState.INTACT),
        (950, 100, 900, PasswdState.INTACT),
        (500, 100, 900, PasswdState.INTACT),
        (900, 100, 901, PasswdState.REWRITTEN),
        (900, None, 900, PasswdState.INTACT),
        (None, 100, 900, PasswdState.MISSING),
    ],
    ids=["first start", "restart", "rotated", "rotated earlier", "new token", "no key", "moved"],
)
def test_only_a_start_that_changed_the_file_has_rewritten_it(passwd, key, egress, expected):
    times = {"cred/passwd": passwd, "cred/ipsec.psk": key}
    times["etc/egress-selector-config.yaml"] = egress
    text = "".join(f"{at} /data/server/{name}\n" for name, at in times.items() if at)
    assert parse_passwd_state(f"{text}end\n") is expected
    with pytest.raises(ParseError):
        parse_passwd_state(text)


def test_an_agent_token_that_cannot_be_read_is_inconclusive():
    with pytest.raises(InconclusiveError, match="no answer"):
        run(check(SERVER, TOKEN, configured={"agent-token": NO_ANSWER}))
