"""Words that look generated are hidden, and the names that explain a failure are kept."""

import random
import string

import pytest

from rke2_acceptance.common.messages.random_words import hide_random_words, list_random_words
from rke2_acceptance.records.applylog.redaction.redact import Redactor


@pytest.mark.parametrize(
    "secret",
    [
        "Vb3nRt8kLs2QwE6yHu9C",
        "m4Jd7wQx1cZe",
        "Lk5example2Pw7d",
        "r8w2kd7xq4mz",
        "kwpzuh4rnvcaq7tlgsed2xb",
        "9f86d081884c7d659a2feaa0c55ad015",
        "u7Hq/2xLw+9vTa4/Zr",
        "Xk9#mP2$vL7@qR4",
    ],
)
def test_a_generated_word_is_hidden(secret):
    text = f"login with SALT={secret}, or '{secret}' failed"
    assert hide_random_words(text) == "login with SALT=[redacted], or '[redacted]' failed"
    assert set(list_random_words(text)) == {secret}


@pytest.mark.parametrize(
    "name",
    [
        "pod/coredns-7d9f8b6c5d-x2k4p",
        "rke2-snapshot-validation-webhook-with-a-long-name-7d9f8b6c5x2k4p",
        "pvc-3f2a9c1e-7b4d-4e8a-9c2f-1a2b3c4d5e6f",
        "instance-manager-5d41402abc4b2a76b9719d911017c592",
        "apply-server-on-cp1-with-0c3e7d8f1a2b3c4d5e6f7a8b9c0d1e-x2k4p",
        "ghcr.io/k8snetworkplumbingwg/multus-cni postgresql14primary k8sworker01prod",
        "vol-0a1b2c3d4e5f6a7b8",
        "rancher/hardened-etcd:v3.5.21-k3s1-build20250612",
        "pause@sha256:" + "3f2a9c1e" * 8,
        "member 8e9e05c52164694d of cluster df8c22b4f1a3e7",
        "container 40875bb5d67f2",
        "/apis/discovery.k8s.io/v1beta1/endpointslices",
        "enp175s0f0np0 cali1a2b3c4d5e6 db01prod2a",
        "IPv6DualStack loadX509KeyPair dbSizeInUse TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        "lookup fra1k8s02db03.corp.example.com: no such host, FRA1K8S02DB03-a.example.org.",
        "/dev/nvme10n1p12 '/dev/disk/by-id/nvme-Samsung_SSD_S4EVNX0R612345K'",
        "20260105T083303Z 2026-01-05T08:33:03.123456789Z",
    ],
)
def test_a_name_is_kept(name):
    assert hide_random_words(name) == name
    assert not list(list_random_words(name))


@pytest.mark.parametrize(
    "text",
    [
        "Vb3nRt8kLs2QwE6yHu9C.part.two",
        "r8w2kd7xq4mz.Try again",
        "r8w2kd7xq4mz.ab@db.example.com",
        "example.com/dev/r8w2kd7xq4mz",
        "/dev/shm/r8w2kd7xq4mz",
        "/dev/sda r8w2kd7xq4mz",
    ],
)
def test_a_word_that_is_only_near_a_dot_or_a_device_is_hidden(text):
    assert "[redacted]" in hide_random_words(text)


def test_the_name_of_a_node_is_kept_although_it_looks_generated():
    text = "etcd-dc7k8sw01prd2 is not ready"
    assert hide_random_words(text) != text
    Redactor().declare_public(["dc7k8sw01prd2.example.com"])
    assert hide_random_words(text) == text


@pytest.mark.parametrize("letters", [string.ascii_lowercase, string.ascii_uppercase])
def test_few_secrets_of_one_case_are_missed(letters):
    choose = random.Random(0).choices
    secrets = ["".join(choose(letters + string.digits, k=16)) for _ in range(1000)]
    assert sum(hide_random_words(secret) == secret for secret in secrets) < 30
