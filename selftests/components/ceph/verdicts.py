"""Turns the findings of a check that may warn into one word."""

from rke2_acceptance.cluster.queries.findings import combine_findings
from rke2_acceptance.common.findings.verdicts import InconclusiveError


def get_verdict_or_warning(check):
    """Run a check, and return PASS, WARN, FAIL or UNKNOWN."""
    try:
        findings = check()
    except InconclusiveError:
        return "UNKNOWN"
    assert all(text.isprintable() for text in findings)
    if combine_findings(findings, ()):
        return "FAIL"
    return "WARN" if findings else "PASS"
