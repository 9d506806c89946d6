"""Compares the settings with which each Cilium agent runs with cilium-config (E.7 and H25).

An agent reads its settings only when its pod starts, and `helm upgrade` restarts no agent. Its
drift metric counts the keys of cilium-config that differ from its own, but neither names them nor
notices a key that was removed. The copy of the settings that the pod made at its start does both.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.results import ParseError, Unknown, excerpt
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.components.cilium.agents import (
    AGENT_CAUSES,
    Agent,
    list_restart_steps,
    query_agent_output,
)

_DRIFT_METRIC: Final = "cilium_drift_checker_config_delta"
_DIRECTORY: Final = "/tmp/cilium/config-map"  # noqa: S108
_SOURCES_KEY: Final = "config-sources"
"""Only a pod's own copy has this key. Without it, the directory follows the ConfigMap."""
_DEFAULTS: Final = {
    "routing-mode": "tunnel",
    "tunnel-protocol": "vxlan",
    "kube-proxy-replacement": "false",
    "enable-hubble": "false",
    "ipam": "cluster-pool",
    "enable-policy": "default",
    "policy-audit-mode": "false",
    "enable-k8s-networkpolicy": "true",
}
"""The settings that the suite judges, with the value that an agent uses if one is not set."""
_DISABLING_POLICIES: Final = {
    "enable-policy": ("never", "`policyEnforcementMode` to `default`"),
    "policy-audit-mode": ("true", "`policyAuditMode` to `false`"),
    "enable-k8s-networkpolicy": ("false", "`k8sNetworkPolicy.enabled` to `true`"),
}
"""The values with which no NetworkPolicy is enforced, and the Helm value that corrects each."""


@dataclass(frozen=True, slots=True)
class AgentSettings:
    """The judged settings that an agent started with, and how many of all its settings differ."""

    values: Mapping[str, str]
    drift: int | None  # None if the agent has no such metric


class _Metric(JsonModel, frozen=True):
    name: str
    value: float = 0


def parse_drift(text: str) -> int | None:
    """Parse the drift metric from `cilium-dbg metrics list`. Before 1.17, Cilium has none."""
    metrics = () if text.strip() == "null" else as_json(list[_Metric])(text)
    return next((int(metric.value) for metric in metrics if metric.name == _DRIFT_METRIC), None)


def parse_setting_files(text: str) -> dict[str, str]:
    """Parse the output of `grep -H` on the files that hold one setting each."""
    if not (values := dict(re.findall(rf"(?m)^{_DIRECTORY}/([\w-]+):(.*)$", text))):
        raise ParseError(f"{_DIRECTORY} has no settings")
    return values


class CiliumSettings(Observer):
    """Queries for the settings with which Cilium's agents run."""

    @query
    def by_agent(self, agents: list[Agent]) -> Query[dict[Agent, AgentSettings | Unknown]]:
        """Return the settings of each agent, or why they could not be read."""
        return dict((yield {agent: or_unknown(self._read(agent)) for agent in agents}))

    def _read(self, agent: Agent) -> Query[AgentSettings]:
        """Return the settings of one agent."""
        grep = ("grep", "-sH", ".", *(f"{_DIRECTORY}/{key}" for key in (*_DEFAULTS, _SOURCES_KEY)))
        metric = ("cilium-dbg", "metrics", "list", "-p", _DRIFT_METRIC, "-o", "json")
        values, drift = yield (
            # grep exits 2 if a setting has no file.
            query_agent_output(self.cluster, agent, grep, parse_setting_files, statuses=(0, 2)),
            query_agent_output(self.cluster, agent, metric, parse_drift),
        )
        return AgentSettings(values, drift)


def _get_value(settings: Mapping[str, str], key: str) -> str:
    """Return the value of a judged setting, as the agent understands it."""
    value = settings.get(key, "").strip().lower() or _DEFAULTS[key]
    return {"1": "true", "t": "true", "0": "false", "f": "false"}.get(value, value)


def _list_keys_disabling_policies(settings: Mapping[str, str]) -> list[str]:
    """Return the settings because of which no NetworkPolicy is enforced."""
    return [
        key for key, (off, _) in _DISABLING_POLICIES.items() if _get_value(settings, key) == off
    ]


def check_policies_enforced(config: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding if cilium-config turns the enforcement of NetworkPolicies off."""
    if keys := _list_keys_disabling_policies(config):
        reasons = " and ".join(f"`{key}` is `{_DISABLING_POLICIES[key][0]}`" for key in keys)
        values = " and ".join(_DISABLING_POLICIES[key][1] for key in keys)
        correct = Fix(
            f"Review the existing policies, which will start to block traffic. Then set {values} "
            "in Cilium's values, upgrade the release, and restart the agents:",
            Effect.CHANGES_ETCD,
            Effect.STOPS,
            Effect.REPLACES_PODS,
        )
        yield Finding(
            f"NetworkPolicies are not enforced, because {reasons}",
            fix=(correct, *list_restart_steps()),
        )


def check_agent_settings(
    agents: Mapping[Agent, AgentSettings | Unknown], config: Mapping[str, str]
) -> Iterator[Finding]:
    """Yield a failure for each agent with an old judged setting, and a warning for any other."""
    for agent, settings in agents.items():
        if isinstance(settings, Unknown):
            yield Finding(
                settings.reason,
                where=agent.node,
                level=Level.UNKNOWN,
                symptom_of=AGENT_CAUSES,
                may_be_effect=True,
            )
        else:
            yield from _check_one_agent(agent, settings, config)


def _check_one_agent(
    agent: Agent, settings: AgentSettings, config: Mapping[str, str]
) -> Iterator[Finding]:
    """Yield a finding if the agent's settings differ from cilium-config."""
    values = settings.values
    keys = [key for key in _DEFAULTS if _get_value(values, key) != _get_value(config, key)]
    restart = Fix(
        "Review cilium-config, and then restart the agents, which read it only when they start:",
        Effect.STOPS,
        Effect.REPLACES_PODS,
    )
    steps = [restart, *list_restart_steps(agent.namespace)]
    drift = len(keys) if settings.drift is None else settings.drift
    if values.get(_SOURCES_KEY, "").count('"kind"') > 1:
        # The node overrides some settings on purpose. The metric allows for that, but names no key.
        keys = [key for key in keys if key in _list_keys_disabling_policies(values)]
        override = "If a CiliumNodeConfig or the Node's annotation sets it, correct that first."
        steps.insert(0, Fix(override, Effect.CHANGES_ETCD))
    if keys:
        yield Finding(
            "its Cilium agent runs with "
            + " and ".join(f"{key} {excerpt(_get_value(values, key))}" for key in keys),
            where=agent.node,
            expected="but cilium-config has "
            + " and ".join(excerpt(_get_value(config, key)) for key in keys),
            fix=steps,
        )
    elif drift:
        is_known = _SOURCES_KEY in values
        yield Finding(
            f"its Cilium agent differs from cilium-config in "
            f"{format_count(drift, 'setting')}, until it is restarted",
            where=agent.node,
            level=Level.WARN if is_known else Level.UNKNOWN,
            details=[] if is_known else ["the pod has no copy of its settings that shows which"],
            diagnose=[f"{agent.logs_command} | grep -E 'Mismatch found|No local entry'"],
            fix=steps,
        )
