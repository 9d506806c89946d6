"""Checks that a default-deny policy drops a probe that succeeded before (gate D2.netpol).

Only a timeout shows that packets were dropped. `wget` also fails if the name does not resolve, or
if it was built without timeout support and rejects the option or crashes.
"""

import math
import re
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.finding_catalog import get_repair
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings, Fix, Hint, reword
from rke2_acceptance.cluster.queries.identities import identify
from rke2_acceptance.cluster.queries.kube.pod_exec import ExecOutput, ExecTarget, read_exec_output
from rke2_acceptance.cluster.queries.polling import remember_last_poll
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.cilium.agents import SHOW_POLICY_SETTINGS
from rke2_acceptance.components.cilium.hubble import Hubble
lazy from rke2_acceptance.components.cilium.hubble import Flow, Flows
lazy from rke2_acceptance.drills.sandbox.sandbox import Sandbox

_TIMED_OUT = re.compile(
    r"wget: (?:download timed out|can't connect to remote host(?: \([^)]*\))?: "
    r"(?:Connection|Operation) timed out)"
)
_EXIT_CODE_LINE = re.compile(r"command terminated with exit code \d{1,3}")
_HTTP_ERROR = re.compile(r"wget: server returned error: HTTP/1\.[01] \d{3}.*")

HTTP_PORT: Final = 80
"""The port on which nginx listens."""
NGINX_PATHS: Final = ("/var/cache/nginx", "/run")
"""The directories in which nginx keeps its temporary files and its process ID."""
_POLICY_DROP_REASONS: Final = frozenset({"", "POLICY_DENIED", "POLICY_DENY"})


class _WebProbe(Observer):
    """Queries that probe a web server from a pod."""

    @query
    def attempt(self, pod: ExecTarget, server: str) -> Query[WgetAttempt]:
        """Fetch `http://SERVER` once from the pod and return the outcome."""
        seconds = math.ceil(self.cluster.limits.netpol_probe)  # busybox needs an integer
        argv = "wget", "-qO-", f"--timeout={seconds}", f"http://{server}"
        return parse_wget_attempt(
            read_exec_output(
                (yield pod.build_request(*argv, timeout=self.cluster.limits.kubectl + seconds))
            )
        )


class Reachability(StrEnum):
    """The outcome of one attempt to reach the server."""

    REACHED = "reached"
    TIMED_OUT = "timed out"
    OTHER = "neither reached nor timed out"


@dataclass(frozen=True, slots=True)
class WgetAttempt:
    """One run of wget. `message` quotes its exit status and last line, for use in findings."""

    reachability: Reachability
    rc: int
    message: str
    usage_error: str = ""  # why wget has rejected its options, if it has


def parse_wget_attempt(output: ExecOutput) -> WgetAttempt:
    """Parse the result of `wget -qO- --timeout=N URL`."""
    lines = (output.stderr or output.stdout).splitlines()
    wget_lines = [line for line in lines if line.strip() and not _EXIT_CODE_LINE.fullmatch(line)]
    last_line = wget_lines[-1] if wget_lines else ""
    # A wget that rejects an option says so first, and then prints its usage.
    has_usage = any(line.startswith("Usage: ") for line in wget_lines)
    return WgetAttempt(
        _classify_attempt(output.rc, last_line),
        output.rc,
        f"rc {output.rc}, {excerpt(last_line)}",
        excerpt(wget_lines[0]) if has_usage else "",
    )


def _classify_attempt(rc: int, last_line: str) -> Reachability:
    """Classify a run of wget. An HTTP error response counts as having reached the server."""
    if rc == 0 or (rc == 1 and _HTTP_ERROR.fullmatch(last_line)):
        return Reachability.REACHED
    if rc == 1 and _TIMED_OUT.fullmatch(last_line):
        return Reachability.TIMED_OUT
    return Reachability.OTHER


class NetworkPolicyScenario:
    """A pod that probes a web server. Each expected result must occur `within` these seconds."""

    def __init__(
        self, sandbox: Sandbox, web: ExecTarget, probe: ExecTarget, *, within: float
    ) -> None:
        self._sandbox, self._web, self._probe, self._within = sandbox, web, probe, within

    def require_reachable(self) -> None:
        """Require that the probe succeeds while there is no policy."""
        baseline = self._probe_until(
            lambda attempt: attempt.reachability == Reachability.REACHED, "gets through"
        )
        require_reachable_without_policy(baseline, self._web.pod)

    def check_dropped(self) -> Findings:
        """Return a finding unless the probe times out, now that the policy exists."""
        sandbox = self._sandbox

        def check(attempt: WgetAttempt) -> Findings:
            return check_probe_times_out(attempt, self._web.pod, sandbox.cluster.network.cni)

        denied = self._probe_until(
            lambda attempt: attempt.reachability != Reachability.REACHED, "is dropped", check
        )
        return check(denied)

    def require_server_still_ready(self) -> None:
        """Raise `InconclusiveError` unless the server is Ready, so that it caused no timeout."""
        self._sandbox.wait_until_ready(self._web, within=self._within)

    def wait_for_dropped_flows(self) -> list[dict[str, Any]]:
        """Wait until Hubble shows flows that the policy dropped, and return them for the log."""
        sandbox, limits = self._sandbox, self._sandbox.cluster.limits
        hubble = Hubble(sandbox.cluster, sandbox.client)
        flows = sandbox.poll_last_result(
            lambda: hubble.namespace_flows.refresh(sandbox.namespace, limits.hubble_since),
            lambda flows: bool(find_policy_drops(flows, self._web)),
            within=self._within,
            description=f"Hubble shows a DROPPED flow to {self._web}",
        )
        require_policy_drop(flows, self._web)
        return [
            {"verdict": flow.verdict, "reason": flow.drop_reason, "node": flow.node}
            for flow in find_policy_drops(flows, self._web)
        ]

    def _probe_until(
        self,
        condition: Callable[[WgetAttempt], bool],
        description: str,
        check: Callable[[WgetAttempt], Findings] = lambda _: (),
    ) -> WgetAttempt:
        """Repeat the probe until `condition` is true or time runs out, and return the last try."""
        sandbox = self._sandbox
        probe = _WebProbe(sandbox.cluster, sandbox.client)
        return sandbox.poll_last_result(
            remember_last_poll(lambda: probe.attempt.refresh(self._probe, self._web.pod), check),
            condition,
            within=self._within,
            description=f"the probe {description}",
        )


def require_reachable_without_policy(attempt: WgetAttempt, server: str) -> None:
    """Raise `InconclusiveError` unless the probe reached the server without the policy.

    Otherwise a failure with the policy would prove nothing.
    """
    if attempt.reachability != Reachability.REACHED:
        message = "the baseline failed: the probe cannot reach the server even without a policy"
        hint = Hint("check DNS (D2.dns), the service's endpoints, and the pods of the CNI")
        causes = [Cause.COREDNS, "D2.dns"] if attempt.reachability is Reachability.OTHER else []
        if attempt.usage_error:
            hint = Fix(
                "set the inventory's image `netpol_probe` to one whose wget has `--timeout`",
                Effect.HARMLESS,
            )
        raise InconclusiveError(
            Finding(
                message,
                details=[f"http://{server}: {attempt.usage_error or attempt.message}"],
                hint=hint,
                symptom_of=[*causes, Cause.CILIUM_AGENT, Cause.TUNNEL_BLOCKED],
                identity=[f"{message}: {attempt.message}"],
                may_be_effect=not attempt.usage_error,
            )
        )


def check_probe_times_out(attempt: WgetAttempt, server: str, cni: Cni = Cni.CILIUM) -> Findings:
    """Return a finding if the probe still reaches the server with the policy in place.

    Raises:
        InconclusiveError: The probe failed with an error other than a timeout, which a policy
            cannot cause.
    """
    if attempt.reachability is Reachability.OTHER:
        message = "with the policy the probe fails, but not with a timeout: a drop is not proved"
        hint = Hint("check DNS (D2.dns), and the wget of the inventory's image `netpol_probe`")
        finding = Finding(message, details=[f"http://{server}: {attempt.message}"], hint=hint)
        raise InconclusiveError(identify(finding, [attempt.message]))
    if attempt.reachability is Reachability.REACHED:
        details = [f"the probe still fetches http://{server}"]
        hint = Diagnose(
            SHOW_POLICY_SETTINGS
            if cni is Cni.CILIUM
            else f"kubectl get pods -A -o wide | grep {cni}"
        )
        observed = f"{cni.capitalize()} does not enforce a default-deny policy"
        repair = get_repair("H25.policies")
        steps = (
            [reword(repair, f"If Cilium is set to audit or to ignore policies: {repair}")]
            if cni is Cni.CILIUM
            else []
        )
        return (identify(Finding(observed, details=details, diagnose=[hint], fix=steps)),)
    return ()


def find_policy_drops(flows: Flows, pod: ExecTarget) -> list[Flow]:
    """Return the flows to the pod that a network policy dropped."""
    return [
        flow
        for flow in _filter_by_destination(flows, pod)
        if flow.is_dropped and flow.drop_reason in _POLICY_DROP_REASONS
    ]


def require_policy_drop(flows: Flows, pod: ExecTarget) -> None:
    """Raise `InconclusiveError` unless Hubble shows a flow to the pod that a policy dropped."""
    if not find_policy_drops(flows, pod):
        verdicts = {
            excerpt(f"{flow.verdict} {flow.drop_reason}")
            for flow in _filter_by_destination(flows, pod)
        }
        details = [
            f"flows to pod {pod}: {', '.join(sorted(verdicts)) or 'none at all'}",
            *flows.gaps,
        ]
        message = "the probe timed out, but Hubble shows no flow that the policy dropped"
        finding = Finding(
            message,
            details=details,
            hint=Hint("check Hubble itself (D2.hubble)"),
            symptom_of=[Cause.HUBBLE_RELAY],
            may_be_effect=True,
        )
        raise InconclusiveError(identify(finding, [details[0], *flows.missing_nodes]))


def _filter_by_destination(flows: Flows, pod: ExecTarget) -> list[Flow]:
    """Return the network flows whose destination is the pod."""
    return [flow for flow in flows.flows if str(flow.destination) == str(pod)]
