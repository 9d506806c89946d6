"""A secret in RKE2's configuration reaches no output or file, even after a typing mistake."""

import base64
import json
import random
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries import secrets as secret_registry
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes import rke2_config
from rke2_acceptance.components.nodes.startup import Startup
from selftests.components.texts import CONFIG, startup_replies
from selftests.components.world import Reply, build_result, wetopi
from selftests.session.suite import ROOT, environment

SETTINGS = (
    "cni: none",
    "profile:",
    "server: https://10.72.0.20:9345",
    "server:",
    "cluster-cidr: 10.64.0.0/14",
    "tls-san:\n  - 10.72.0.20",
    "node-name:",
    "node-taint:\n  - a=b:NoSchedule",
    "node-label:\n  - a=b",
    "disable:\n  - rke2-traefik",
    "kubelet-arg:\n  - config=/etc/kubelet.yaml",
    "audit-policy-file: /etc/audit.yaml",
    "token-file:",
    "etcd-snapshot-dir: /backup",
    "etcd-snapshot-schedule-cron: 0 1 * * *",
)
VALID = (
    "agent-token: {}",
    "token: 'K10abc::server:{}'",
    "etcd-s3-secret-key:\n  {}",
    "datastore-endpoint: postgres://user:{}@db/name",
    "etcd-s3-proxy: http://user:{}@proxy",
    "kube-apiserver-arg: [oidc-client-secret={}]",
    "kube-apiserver-extra-env: [KEY={}]",
    "# token: {}",
)
MISPLACED = ("  {}", "  - {}", "tokn: {}", "{}:", "token: &a {}\nserver: *a", "cni: {}")
INVALID = ("  token: {}", "token {}", "token:{}", 'token: "{}', "token: *{}", "\ttoken: {}")
FRAGMENT_LENGTH = 10


def generate_secret(rng):
    """Return a secret in one of the forms that people and tools generate."""
    data = rng.randbytes(rng.choice([12, 16, 20, 32]))
    # With a leading slash, a secret would have the form of a path.
    encoded = base64.b64encode(data).decode().lstrip("/")
    bootstrap_token = f"{data.hex()[:6]}.{data.hex()[6:22]}"
    return rng.choice([data.hex(), encoded, base64.b32encode(data).decode(), bootstrap_token])


def generate_config(rng, templates):
    """Return a configuration with a secret below one of its settings, and the secret."""
    secret = generate_secret(rng)
    first, second = rng.sample(SETTINGS, 2)
    return f"{first}\n{rng.choice(templates).format(secret)}\n{second}\n", secret


def find_fragments(secret, output):
    starts = range(len(secret) - FRAGMENT_LENGTH + 1)
    fragments = (secret[start : start + FRAGMENT_LENGTH] for start in starts)
    return [fragment for fragment in fragments if fragment in output]


def describe_outcome(text):
    """Return the settings, or else the error with the variables of the package's frames."""
    (output,) = startup_replies(text).values()

    def send(requests):
        return {request: build_result(request, Reply(output)) for request in requests}

    try:
        return repr(Startup(wetopi(), SimpleNamespace(send=send)).settings(wetopi().nodes[0]))
    except (InconclusiveError, RuntimeError, KeyboardInterrupt) as raised:
        error = raised
    parts = []
    while error:
        parts.append(repr(error))
        entry = error.__traceback__
        while entry:
            if entry.tb_frame.f_code is not describe_outcome.__code__:
                parts.append(repr(entry.tb_frame.f_locals))
            entry = entry.tb_next
        error = error.__context__
    return "\n".join(parts)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "templates", [VALID, MISPLACED, INVALID], ids=["valid", "misplaced", "invalid"]
)
def test_no_result_or_traceback_has_a_secret_even_before_redaction(templates):
    for seed in range(400):
        text, secret = generate_config(random.Random(seed), templates)
        assert not find_fragments(secret, describe_outcome(text)), text


def test_a_secret_that_is_a_valid_label_is_not_kept():
    assert "CANARY" not in describe_outcome("node-label:\n  - CANARYwJalrXUtnFEMI=")


@pytest.mark.parametrize("kind", [KeyError, KeyboardInterrupt])
def test_a_parser_that_crashes_or_is_interrupted_shows_no_secret(monkeypatch, kind):
    def fail(_key, text):
        raise kind(text if kind is KeyError else "")

    monkeypatch.setattr(rke2_config, "reduce_value", fail)
    outcome = describe_outcome("token: CANARY-of-a-crash")
    assert kind.__name__ in outcome
    assert "CANARY" not in outcome


def test_credentials_are_registered_for_redaction(monkeypatch):
    registered = []
    monkeypatch.setattr(secret_registry, "_listeners", {registered.append})
    describe_outcome("\n".join(VALID[:4]).format("first", "second", "third", "fourth"))
    assert registered == ["first", "second", "third", "fourth"]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("command", "proof"),
    [
        ("-m gate_b --with-prerequisites", "may be a secret"),
        ("health", "is not valid YAML"),
        ("upgrade check", "may be a secret"),
    ],
)
@pytest.mark.extended
def test_no_output_or_file_of_a_whole_run_has_a_secret(tmp_path, command, proof):
    rng = random.Random(command)
    secrets = []
    faults = []

    def plant(node, path, text, secret):
        secrets.append(secret)
        faults.append({"file-on-host": {"host": node.name, "path": path, "text": text}})

    for node in wetopi().nodes:
        for number in range(30):
            text, secret = generate_config(rng, VALID + MISPLACED + INVALID)
            # One syntax error hides all other settings of its node.
            if node.name.endswith("3") or "not valid YAML" not in describe_outcome(text):
                plant(node, f"{CONFIG}.d/{number}.yaml", text, secret)
        for path, template in {
            f"{CONFIG}.d/last.yaml": "cni: none\n  {}\n",
            "/etc/default/rke2-server": "HTTP_PROXY=http://a:{0}@proxy\nRKE2_CIS_PROFILE={0}\n",
            "/etc/systemd/system/rke2-agent.service.d/a.conf": "[Service]\nEnvironment='A={}\n",
            "/etc/rancher/rke2/registries.yaml": "configs:\n  a:\n    auth:\n      pasword: '{}\n",
        }.items():
            secret = generate_secret(rng)
            plant(node, path, template.format(secret), secret)
    scenario = tmp_path / "scenario.yaml"
    scenario.write_text(json.dumps({"name": "secrets in the configuration", "faults": faults}))
    written = tmp_path / "written"
    written.mkdir()
    options = ["--lab", f"--scenario={scenario}", f"--reports={written}/reports"]
    options += [f"--junitxml={written}/junit.xml", "-l", "-vv", "--full-trace"]
    process = subprocess.run(
        [Path(sys.executable).with_name("rke2-acceptance"), *command.split(), *options],
        cwd=ROOT,
        env=environment(),
        capture_output=True,
        text=True,
        check=False,
    )
    files = [path.read_text(errors="replace") for path in written.rglob("*") if path.is_file()]
    output = "\n".join([process.stdout, process.stderr, *files])
    assert proof in output, process.stdout + process.stderr
    assert "a bug in this suite" not in output
    assert [secret for secret in secrets if find_fragments(secret, output)] == []
