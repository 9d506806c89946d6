"""The suite's reader of certificates agrees with the `cryptography` package."""

import random
import ssl
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from rke2_acceptance.cluster.queries.x509 import parse_certificate
from selftests.cluster.transport.pki import name

KEY = ec.generate_private_key(ec.SECP256R1())


def issue(year, issuer="ca"):
    start = datetime(year, 12, 31, 23, 59, 58, tzinfo=UTC)
    builder = x509.CertificateBuilder(
        name(issuer), name("admin"), KEY.public_key(), year**9, start, start + timedelta(days=1)
    )
    return builder.sign(KEY, hashes.SHA256())


def to_pem(certificate):
    return certificate.public_bytes(serialization.Encoding.PEM).decode()


@pytest.mark.parametrize("year", [1950, 1999, 2026, 2049, 2050, 9998])
def test_the_first_certificate_of_a_chain_is_read(year):
    certificate = issue(year, "c" * (year % 64 + 1))
    text = f"# a comment\n{to_pem(certificate)}{to_pem(issue(2001))}".replace("\n", "\r\n")
    assert parse_certificate(text)[:3] == (
        certificate.not_valid_before_utc,
        certificate.not_valid_after_utc,
        certificate.fingerprint(hashes.SHA256()).hex(),
    )


@pytest.mark.thorough
def test_a_damaged_certificate_raises_only_value_errors():
    der, generator, refused = (
        issue(2026).public_bytes(serialization.Encoding.DER),
        random.Random(1),
        0,
    )
    for _ in range(400):
        start = generator.randrange(len(der))
        damaged = der[:start] + generator.randbytes(generator.randrange(3)) + der[start + 1 :]
        try:
            parse_certificate(ssl.DER_cert_to_PEM_cert(damaged))
        except ValueError:
            refused += 1
    assert refused > 200
