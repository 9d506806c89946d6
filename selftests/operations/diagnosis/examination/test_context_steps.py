"""A NetworkPolicy is suspected only where the CIS profile adds one."""

from types import SimpleNamespace

import pytest

from rke2_acceptance.operations.diagnosis.examination.context_steps import suspect_network_policy
from rke2_acceptance.operations.diagnosis.examination.steps import Step

NO_RESPONSE = "failing or missing response from https://10.42.3.24:8443: i/o timeout"
WEBHOOK = 'failed calling webhook "a": Post "https://a.{}.svc:443": context deadline exceeded'


@pytest.mark.parametrize(
    ("has_profile", "namespace", "message", "is_suspected"),
    [
        (True, "kube-system", NO_RESPONSE, True),
        (True, "", WEBHOOK.format("kube-system"), True),
        (False, "kube-system", NO_RESPONSE, False),
        (True, "monitoring", NO_RESPONSE, False),
        (True, "", WEBHOOK.format("cert-manager"), False),
        (True, "kube-system", "no endpoints", False),
    ],
)
def test_a_policy_is_suspected_for_a_timeout_in_a_restricted_namespace(
    has_profile, namespace, message, is_suspected
):
    cluster = SimpleNamespace(cis_profile=has_profile)
    reader = SimpleNamespace(ctx=SimpleNamespace(cluster=cluster))
    step = Step("APIService a")
    step.add_messages("status", [message])
    suspect_network_policy(reader, step, namespace)
    assert ("NetworkPolicy" in step.suspect) is is_suspected
    assert bool(step.fix) is is_suspected
