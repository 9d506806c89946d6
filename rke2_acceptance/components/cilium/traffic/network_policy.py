"""D2.netpol: a default-deny policy drops a probe that got through before (runbook, D2)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.cilium.agents import SHOW_CILIUM_CONFIG
from rke2_acceptance.components.cilium.traffic.hubble import Hubble
from rke2_acceptance.components.cilium.traffic.web_probe import Reachability, WebProbe, WgetAttempt
from rke2_acceptance.inventory.ownership import format_run_scoped_name
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.results import excerpt
from rke2_acceptance.sandbox import manifests

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.components.cilium.traffic.flows import Flow, Flows
    from rke2_acceptance.queries.kube.pod_exec import ExecTarget
    from rke2_acceptance.sandbox.sandbox import Sandbox

_HTTP_PORT: Final = 80
"""Where nginx serves."""
_POLICY_DROP_REASONS: Final = frozenset({"", "POLICY_DENIED", "POLICY_DENY"})


class NetworkPolicyScenario:
    """A web server, a probe, and a policy that parts them."""

    def __init__(self, sandbox: Sandbox) -> None:
        self._sandbox = sandbox
        self._web: ExecTarget
        self._probe: ExecTarget

    def set_up(self) -> None:
        """Make server, service and probe, and see the probe get through without the policy."""
        trial = self._sandbox
        web = trial.build_server_pod_spec("web", "netpol_web")
        probe = trial.build_idle_pod_spec("probe", "netpol_probe")
        self._web, self._probe = trial.start(web, probe)
        trial.create(manifests.build_service(trial.namespace, web, _HTTP_PORT, trial.run))
        trial.wait_until_ready(self._web, self._probe, within=trial.cluster.limits.dns_pod_ready)
        control = self._probe_until(
            lambda each: each.reachability == Reachability.REACHED, "gets through"
        )
        require_reachable_without_policy(control, web.name)

    def apply_policy_and_check(self) -> Findings:
        """Put the policy in place; the same probe must now time out."""
        trial = self._sandbox
        policy = format_run_scoped_name("default-deny", trial.run)
        trial.create(manifests.build_default_deny_policy(trial.namespace, policy, trial.run))
        denied = self._probe_until(
            lambda each: each.reachability != Reachability.REACHED, "is dropped"
        )
        return check_probe_times_out(denied, self._web.pod)

    def wait_for_dropped_flows(self) -> list[dict[str, Any]]:
        """The flows in which Hubble shows the drop, for the record."""
        trial, limits = self._sandbox, self._sandbox.cluster.limits
        hubble = Hubble(trial.cluster, trial.client)
        flows = trial.poll_last_result(
            lambda: hubble.namespace_flows.refresh(trial.namespace, limits.hubble_since),
            lambda seen: bool(find_policy_drops(seen, self._web)),
            within=limits.trial_settles,
            description=f"Hubble shows a DROPPED flow to {self._web}",
        )
        require_policy_drop(flows, self._web)
        return [
            {"verdict": each.verdict, "reason": each.drop_reason, "node": each.node}
            for each in find_policy_drops(flows, self._web)
        ]

    def _probe_until(
        self, condition: Callable[[WgetAttempt], bool], description: str
    ) -> WgetAttempt:
        trial = self._sandbox
        probe = WebProbe(trial.cluster, trial.client)
        return trial.poll_last_result(
            lambda: probe.attempt.refresh(self._probe, self._web.pod),
            condition,
            within=trial.cluster.limits.trial_settles,
            description=f"the probe {description}",
        )


def require_reachable_without_policy(attempt: WgetAttempt, server: str) -> None:
    """Without the policy the probe gets through, or its failing with it would prove nothing."""
    if attempt.reachability != Reachability.REACHED:
        seen = "the control failed: the probe does not get through without any policy"
        look = "DNS (D2.dns), the service's endpoints, Cilium (D2.status)"
        raise InconclusiveError(
            Finding(seen, details=[f"http://{server}: {attempt.message}"], hint=look)
        )


def check_probe_times_out(attempt: WgetAttempt, server: str) -> Findings:
    """With the policy the same probe times out; a policy makes it fail in no other way."""
    if attempt.reachability is Reachability.OTHER:
        seen = "with the policy the probe fails, but not by its time-out: no drop is proved"
        look = "DNS (D2.dns), and the wget of the inventory's image `netpol_probe`"
        raise InconclusiveError(
            Finding(seen, details=[f"http://{server}: {attempt.message}"], hint=look)
        )
    if attempt.reachability is Reachability.REACHED:
        rows = [f"the probe still fetches http://{server}"]
        look = f"{SHOW_CILIUM_CONFIG} | grep enable-policy"
        return (Finding("Cilium does not enforce a default-deny policy", details=rows, hint=look),)
    return ()


def find_policy_drops(flows: Flows, pod: ExecTarget) -> list[Flow]:
    """The flows to that pod that a policy dropped."""
    return [
        flow
        for flow in _filter_by_destination(flows, pod)
        if flow.is_dropped and flow.drop_reason in _POLICY_DROP_REASONS
    ]


def require_policy_drop(flows: Flows, pod: ExecTarget) -> None:
    """Hubble shows the drop, or what stopped the probe is not proved."""
    if not find_policy_drops(flows, pod):
        told = {
            excerpt(f"{each.verdict} {each.drop_reason}")
            for each in _filter_by_destination(flows, pod)
        }
        rows = [f"pod {pod}, seen to it: {', '.join(sorted(told)) or 'none at all'}", *flows.gaps]
        seen = "the probe timed out, but Hubble shows no flow that the policy dropped"
        raise InconclusiveError(Finding(seen, details=rows, hint="Hubble itself (D2.hubble)"))


def _filter_by_destination(flows: Flows, pod: ExecTarget) -> list[Flow]:
    return [flow for flow in flows.flows if str(flow.destination) == str(pod)]
