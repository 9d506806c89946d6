"""A node may start only with a token that the cluster accepts for its role."""

from dataclasses import replace

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.setting_values import TokenDigest
from rke2_acceptance.components.nodes.start_rules import tokens
from selftests.components.nodes.fake_queries import (
    NO_ANSWER,
    WITHOUT_ETCD,
    assert_findings,
    build_context,
    parse_startup,
    run,
)
from selftests.components.nodes.stock_hosts import AGENT, CLUSTER, SERVER

TOKEN = TokenDigest("server", "ca", is_bootstrap=False)
AGENT_TOKEN = replace(TOKEN, password="agent")
OTHER = replace(TOKEN, password="other")
BOOTSTRAP = replace(OTHER, is_bootstrap=True)
OTHER_CA = replace(TOKEN, authority="other")
JOINS = "server: https://192.0.2.1:9345"


def check(node, token, text="", *, server_token=TOKEN, agent_token=AGENT_TOKEN, configured=None):
    """Check a node that has stored the cluster's token, and is configured with this one."""
    ctx = build_context(settings=parse_startup(text, node), configured=token, stored=TOKEN)
    current = {"token": (SERVER, server_token), "agent-token": (SERVER, agent_token)}
    return tokens.check_node_token(ctx, tokens.ClusterTokens(current, configured or {}), node)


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
    ctx = build_context(settings=parse_startup(JOINS), configured=None, stored=None)
    current = dict.fromkeys(["token", "agent-token"], (SERVER, TOKEN))
    steps = tokens.check_node_token(ctx, tokens.ClusterTokens(current, {}), SERVER)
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
    ("current", "configured", "expected"),
    [
        (AGENT_TOKEN, (AGENT_TOKEN, OTHER, OTHER), ""),
        (TOKEN, (None, OTHER, OTHER), ""),
        (AGENT_TOKEN, (OTHER, OTHER, OTHER), "WARN: will change its `agent-token`"),
        (AGENT_TOKEN, (OTHER, OTHER, NO_ANSWER), "WARN: will change its `agent-token`"),
        (AGENT_TOKEN, (None, None, TOKEN), "WARN: will change its `agent-token`"),
        (AGENT_TOKEN, (OTHER, OTHER, AGENT_TOKEN), "FAIL: is neither the cluster's"),
        (AGENT_TOKEN, (OTHER, OTHER, None), "FAIL: is neither the cluster's"),
    ],
)
def test_the_agent_token_may_change_only_on_all_servers(current, configured, expected):
    by_server = dict(zip(CLUSTER.control_planes, configured, strict=True))
    assert_findings(check(SERVER, TOKEN, agent_token=current, configured=by_server), expected)


def test_an_agent_token_that_cannot_be_read_is_inconclusive():
    with pytest.raises(InconclusiveError, match="no answer"):
        run(check(SERVER, TOKEN, configured={SERVER: NO_ANSWER}))


@pytest.mark.parametrize(("node", "servers"), [(SERVER, CLUSTER.control_planes), (AGENT, ())])
def test_the_agent_tokens_of_the_servers_are_read_only_for_a_server(node, servers):
    ctx = build_context(current=(SERVER, TOKEN), configured=OTHER)
    result = run(tokens.read_cluster_tokens(ctx, [node]))
    assert result.agent_tokens == dict.fromkeys(servers, OTHER)
