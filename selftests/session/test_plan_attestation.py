"""The attestation of a plan keeps the digest by which it names that plan."""

from rke2_acceptance.session.startup import _mask_around_digests


def test_the_digest_stays_and_a_secret_beside_it_does_not():
    text = f"applied {'9d4c1f7e' * 8}, as "
    assert _mask_around_digests(f"{text}Vb3nRt8kLs2QwE6yHu9C") == f"{text}[redacted]"
