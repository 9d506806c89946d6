"""The certificates that health reads from files: on older releases, Rancher's, and the CAs."""

import ssl
import subprocess
from datetime import UTC, datetime
from ipaddress import ip_address

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

from rke2_acceptance.cluster.queries.x509 import parse_certificate, parse_certificates
from selftests.operations.health.harness import fault, reply
from selftests.operations.health.node_changes import DAY, SERVER, WORKER, write

TLS = "/var/lib/rancher/rke2/server/tls"
SCHEDULER = f"{TLS}/kube-scheduler/kube-scheduler.crt"
CONTROLLER_MANAGER = f"{TLS}/kube-controller-manager/kube-controller-manager.crt"
OLD_RELEASE = reply(
    "*", "certificate check", stderr='level=fatal msg="invalid output format json"\n', rc=1
)


def build_pem(days, subject="CN=localhost@1", starts_in_days=-400):
    """Return a certificate with the serial number 0, which the library cannot write by itself."""
    key = Ed25519PrivateKey.generate()
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(
        issuer_name=x509.Name.from_rfc4514_string("CN=ca@1"),
        subject_name=x509.Name.from_rfc4514_string(subject),
        public_key=key.public_key(),
        serial_number=1,
        not_valid_before=now + starts_in_days * DAY,
        not_valid_after=now + days * DAY,
    )
    names = x509.SubjectAlternativeName([x509.DNSName("api"), x509.IPAddress(ip_address("::1"))])
    der = builder.add_extension(names, critical=True).sign(key, None).public_bytes(Encoding.DER)
    before_serial = bytes.fromhex("a0030201020201")
    assert before_serial + b"\1" in der
    return ssl.DER_cert_to_PEM_cert(der.replace(before_serial + b"\1", before_serial + b"\0", 1))


def test_names_are_read():
    certificate = parse_certificate(build_pem(1, "CN=admin,O=system:masters"))
    assert certificate.subject == "CN=admin,O=system:masters"
    assert certificate.issuer == "CN=ca@1"
    assert certificate.alternative_names == ("api", "::1")


def test_a_chain_that_is_cut_off_is_refused():
    with pytest.raises(ValueError, match="incomplete"):
        parse_certificates(build_pem(1) + build_pem(1)[:100])


@pytest.mark.filterwarnings("error::cryptography.utils.CryptographyDeprecationWarning")
def test_cas_with_serial_number_zero_are_judged_by_their_dates(lab):
    valid = write(f"{TLS}/request-header-ca.crt", build_pem(3000), "rke-cp01")
    expiring = write(f"{TLS}/request-header-ca.crt", build_pem(10))
    assert lab.run("H3", valid, expiring).levels == {f"H3.expiry {SERVER}": "FAIL"}


@pytest.mark.thorough
def test_an_old_release_gets_a_full_answer(lab):
    result = lab.run(
        "H1",
        OLD_RELEASE,
        write(f"{TLS}/client-scheduler.crt", build_pem(5), "rke-cp01"),
        write(f"{TLS}/client-controller.crt", build_pem(300, starts_in_days=2), "rke-cp02"),
        lambda world: world.hosts["rke-cp03"].files.remove(f"{TLS}/client-admin.crt"),
        fault("certificates-end", node=WORKER, days=100),
    )
    assert result.levels == {
        "H1.expiry rke-cp01": "FAIL",
        "H1.not-yet-valid rke-cp02": "FAIL",
        "H1.unknown rke-cp03": "UNKNOWN",
        f"H1.expiry {WORKER}": "WARN",
    }


@pytest.mark.thorough
def test_probe_certificates_have_their_own_repair(lab):
    result = lab.run(
        "H1",
        write(SCHEDULER, build_pem(-3), "rke-cp01"),
        write(CONTROLLER_MANAGER, build_pem(300), "rke-cp01"),
        write(CONTROLLER_MANAGER, build_pem(100), "rke-cp02"),
        write(SCHEDULER, build_pem(300), "rke-cp03"),
    )
    assert result.levels == {"H1.probe-expiry rke-cp01": "FAIL", "H1.probe-expiry rke-cp02": "WARN"}
    _, step = result.findings[0].fix
    assert step.startswith(f"on rke-cp01: sudo mv {SCHEDULER} ")
    subprocess.run(["/bin/sh", "-n"], input=step.partition(": ")[2], text=True, check=True)
    assert "systemctl restart" not in result.text


@pytest.mark.thorough
def test_a_serving_certificate_from_rke2_is_renewed_by_a_restart(lab):
    result = lab.run("H1", OLD_RELEASE, write(SCHEDULER, build_pem(5, "CN=kube-scheduler")))
    assert result.levels == {f"H1.expiry {SERVER}": "FAIL"}


@pytest.mark.thorough
def test_a_damaged_probe_certificate_is_unknown_and_hides_nothing(lab):
    result = lab.run("H1", write(SCHEDULER, "x"), fault("certificates-end", node=SERVER, days=5))
    assert result.codes == {"H1.unknown", "H1.expiry"}
