"""Tests of loading the user's kubeconfig: what is refused, and that no error quotes a secret."""

import copy
import os
from datetime import date

import pytest
import yaml
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.inventory.access import Endpoint
from rke2_acceptance.cluster.queries.requests import HttpResponse, NoResponse
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.kube.kubeconfig import AdminCertificate
from rke2_acceptance.cluster.transport.kube.urls import get_environment_proxy, parse_url
from rke2_acceptance.cluster.transport.kube.user_kubeconfig import load_user_kubeconfig
from selftests.cluster.transport.kubeconfig_site import (
    TOKEN,
    V1,
    V1BETA1,
    encode,
    get,
    repr_without_certificates,
)
from selftests.cluster.transport.pki import Authority

ALICE = Authority().issue("alice")
CERTIFICATE = {"client-certificate-data": encode(ALICE.certificate)}
PLUGIN = {"apiVersion": V1BETA1, "command": "true"}
ENCRYPTED_KEY = encode(b"-----BEGIN ENCRYPTED PRIVATE KEY-----\nhush")
EXEC_EXTENSION = "client.authentication.k8s.io/exec"
FUZZ_SETTINGS = settings(
    max_examples=50,
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)


@pytest.fixture
def site(kubeconfig_site):
    return kubeconfig_site


def get_refusal(path, context=None):
    """Return the finding with which the kubeconfig is refused."""
    with pytest.raises(TransportError) as raised:
        load_user_kubeconfig(path, context, len)
    finding = raised.value.finding
    assert finding.hint
    assert "hush" not in finding
    return finding


def test_the_result_describes_the_context_without_its_secrets(site):
    server = f"https://admin:hushword@127.0.0.1:{site.api.port}/k8s/clusters/c-1/?hush#hush"
    user = site.embed_certificate() | {"token": TOKEN}
    path = site.write("my config", site.build_document({"server": server}, user, "prod"))
    kubeconfig = load_user_kubeconfig("~/my config", None, site.secrets.append)
    assert kubeconfig.server == f"{site.url}/k8s/clusters/c-1"
    assert (kubeconfig.context, kubeconfig.cluster_name, kubeconfig.where) == ("prod", "prod", path)
    assert kubeconfig.kubectl == f"kubectl '--kubeconfig={path}' --context=prod"
    assert kubeconfig.credentials.initial.certificate == site.alice.certificate.decode()
    assert kubeconfig.warnings == ()
    assert {TOKEN, "hushword", site.alice.key.decode()} <= set(site.secrets)
    assert "hush" not in repr_without_certificates(kubeconfig)
    assert "PRIVATE KEY" not in repr(kubeconfig)


def test_a_password_is_registered_also_as_it_is_sent(site):
    site.load(user={"username": "admin", "password": "hushword"})
    assert site.secrets == ["hushword", encode(b"admin:hushword")]


def test_skipping_verification_gives_a_warning(site):
    cluster = {"insecure-skip-tls-verify": True, "certificate-authority-data": None}
    (warning,) = site.load(cluster).warnings
    assert "sets insecure-skip-tls-verify" in warning
    assert site.url in warning


def test_a_kubeconfig_can_come_from_a_pipe(site):
    read_end, write_end = os.pipe()
    os.write(write_end, yaml.safe_dump(site.build_document()).encode())
    os.close(write_end)
    assert load_user_kubeconfig(f"/dev/fd/{read_end}", None, len).server == site.url
    os.close(read_end)


def test_a_pipe_without_a_writer_does_not_block(site):
    os.mkfifo(site.directory / "pipe")
    assert "has no contexts" in get_refusal("pipe")


def test_a_long_chain_is_loaded_through_a_pipe(site):
    padded = encode(b"a comment\n" * 10_000 + site.alice.certificate)
    user = site.embed_certificate() | {"client-certificate-data": padded}
    get(site.connect(site.load(user=user)))
    assert site.seen[0].certificate == "alice"


def test_a_file_from_a_host_never_runs_its_plugin(site):
    document = site.build_document(user=site.embed_certificate() | site.write_plugin("touch ran"))
    AdminCertificate.from_rke2_yaml(yaml.safe_dump(document).encode(), "cp1").create_ssl_context()
    assert not (site.directory / "ran").exists()


@pytest.mark.parametrize(
    ("cluster", "message"),
    [
        ({"server": None}, "has no `server`"),
        ({"server": "http://127.0.0.1:8001/hush"}, "`server` that does not begin with https://"),
        ({"server": "127.0.0.1:6443"}, "`server` that does not begin with https://"),
        ({"server": "https://127.0.0.1:hush"}, "`server` is not a valid URL"),
        ({"server": "https://admin:1/hush@127.0.0.1"}, "`server` is not a valid URL"),
        ({"server": "https://127.0.0.1/a\r\nHush: b"}, "`server` is not a valid URL"),
        ({"server": "https://"}, "`server` is not a valid URL"),
        ({"proxy-url": "ftp://bob:hush@127.0.0.1"}, "`proxy-url` is not a valid"),
        ({"proxy_url": "http://bob:hush@127.0.0.1"}, "the field `proxy_url` in its cluster"),
        ({"tls-server-name": "..hush"}, "`tls-server-name` is not a host name"),
        ({"insecure-skip-tls-verify": True}, "both a certificate authority and `insecure-skip"),
        ({"insecure-skip-tls-verify": "false"}, "must be true or false"),
        ({"certificate-authority": "hush"}, "both `certificate-authority` and `certificate-auth"),
        ({"certificate-authority-data": "DATA+OMITTED"}, "kubectl config view --raw"),
        ({"certificate-authority-data": "hush!"}, "is not valid base64"),
        ({"certificate-authority-data": "hush"}, "is not a PEM certificate"),
        (
            {"extensions": [{"name": EXEC_EXTENSION, "extension": "hush" * 20_000}]},
            "at most 64 KiB",
        ),
    ],
)
def test_a_cluster_that_cannot_be_used_is_refused(site, cluster, message):
    assert message in get_refusal(site.write_kubeconfig(cluster))


def test_a_field_that_resembles_no_known_one_is_ignored(site):
    path = site.write_kubeconfig({"api-version": "v1"}, {"exec": PLUGIN | {"cwd": "/"}, "id": "7"})
    assert load_user_kubeconfig(str(path), None, len).settings.verify


@pytest.mark.parametrize(
    ("user", "message"),
    [
        ({}, "has no certificate, token, password or `exec`"),
        ({"token": TOKEN, "auth-provider": {"name": "oidc"}}, "logs in with an `auth-provider`"),
        ({"token": TOKEN, "as-user": "hush"}, "the field `as-user` in its user"),
        (
            {"token": TOKEN, "authProvider": {"name": "oidc"}},
            "the field `authProvider` in its user",
        ),
        ({"exec": PLUGIN | {"as-groups": ["hush"]}}, "the field `as-groups` in its"),
        ({"token-file": "hush"}, "the field `token-file` in its user"),
        ({"token": TOKEN, "token hush4": "x"}, "a field with an unusual name"),
        ({"token": 12345678}, "the field `token` in its user must be a string"),
        ({"token": "hush\nA: b"}, "`token` has a line break"),
        ({"token": "hush\0"}, "must be valid text"),
        ({"token": TOKEN, "username": "hush"}, "both a token and a `username`"),
        ({"tokenFile": "hush"}, "a file in `tokenFile` that cannot be read: No such file"),
        ({"tokenFile": "."}, "a file in `tokenFile` that is a directory"),
        ({"tokenFile": "config"}, "not one line with a token"),
        ({"token": TOKEN, "as-groups": ["hush"]}, "without `as`"),
        (
            {"token": TOKEN, "as": "a", "as-groups": "hush"},
            "`as-groups` in its user must be a list",
        ),
        ({"token": TOKEN, "as": "hush\nA: b"}, "has a control character"),
        (CERTIFICATE, "but no `client-key`"),
        (CERTIFICATE | {"client-key": "hush"}, "a file in `client-key` that cannot be read"),
        (CERTIFICATE | {"client-key-data": encode(b"hush")}, "is not a PEM private key"),
        (CERTIFICATE | {"client-key-data": ENCRYPTED_KEY}, "has an encrypted client key"),
        (CERTIFICATE | {"client-key-data": encode(Authority().issue("a").key)}, "do not match"),
        ({"exec": "hush"}, "`exec` in its user must be a mapping"),
        ({"exec": PLUGIN | {"apiVersion": f"{V1}alpha1"}}, "`apiVersion` in its `exec`"),
        ({"exec": PLUGIN | {"apiVersion": V1}}, "`interactiveMode`"),
        ({"exec": PLUGIN | {"command": ""}}, "has no `command`"),
        ({"exec": PLUGIN | {"arg": "hush"}}, "the field `arg` in its `exec`"),
        ({"exec": PLUGIN | {"env": [{"value": "hush"}]}}, "has no valid `name`"),
        ({"exec": PLUGIN | {"env": [{"name": "A", "valueFrom": "hush"}]}}, "`valueFrom`"),
    ],
)
def test_a_user_that_cannot_be_used_is_refused(site, user, message):
    assert message in get_refusal(site.write_kubeconfig(user=user))


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"current-context": ""}, "has no current-context; next: choose one of its contexts"),
        ({"current-context": "prod"}, "has no context `prod`; next: choose one of its contexts"),
        ({"kind": "Secret"}, "its `kind` is not Config"),
        ({"users": []}, "the user that the context names is not in its list of users"),
        ({"clusters": {"default": "hush"}}, "`clusters` in its top level must be a list"),
        ({"users": [{"name": "default"}, {"name": "default"}]}, "two of its users have the same"),
        ({"contexts": [{"name": "default", "context": {"cluster": "default"}}]}, "names no user"),
        ({"contexts": [{"name": "default", "context": {"as": "hush"}}]}, "`as` in its context"),
    ],
)
def test_a_document_that_cannot_be_used_is_refused(site, changes, message):
    assert message in get_refusal(site.write("config", site.build_document() | changes))


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "has no contexts"),
        (b"users:\n- token: [hush", "is not valid YAML at line 2"),
        (b"token: \xff hush", "is not valid YAML"),
        (b"hush", "is not a YAML mapping"),
        (b"- " * 1000, "is not valid YAML"),
    ],
    ids=["empty", "unclosed", "not UTF-8", "scalar", "deep"],
)
def test_a_file_that_is_not_a_kubeconfig_is_refused(site, content, message):
    assert message in get_refusal(site.write("config", content))


PASTED_KUBECONFIG = """\
current-context: default
clusters:
- name: default
  cluster:
    server: https://127.0.0.1:16443
contexts:
- name: default
  context:
    cluster: default
    user: default
users:
- name: default
  user:
    token: hush
"""


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_a_no_break_space_in_place_of_any_space_is_named(site, encoding):
    for position, character in enumerate(PASTED_KUBECONFIG):
        if character == " ":
            before = PASTED_KUBECONFIG[:position]
            text = f"{before}\u00a0{PASTED_KUBECONFIG[position + 1 :]}"
            line = before.count("\n") + 1
            refusal = get_refusal(site.write("config", text.encode(encoding)))
            assert refusal.count(f"no-break space (U+00A0) in line {line}:") == 1


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("    server", "\tserver", "such as a tab"),
        ("current", "```\ncurrent", "is not valid YAML at line 1"),
        ("hush", "hush\x1b", "at line 14: found a control character"),
        ("hush", "hush\u200b", "its `token` has a line break or a control character"),
        ("https", "\u201chttps", "typographic quote (U+201C) in line 5"),
        ("- name", "\u2013 name", "is not valid YAML at line 4"),
    ],
)
def test_a_pasted_character_is_refused(site, old, new, message):
    text = PASTED_KUBECONFIG.replace(old, new)
    assert message in get_refusal(site.write("config", text.encode()))


def test_tabs_between_words_and_odd_characters_in_comments_do_no_harm(site):
    text = PASTED_KUBECONFIG.replace(": ", ":\t").replace("\n", "\t# a\u00a0note\n")
    path = site.write("config", text.encode())
    assert load_user_kubeconfig(path, None, len)
    assert "no-break" not in get_refusal(path, "missing")


def test_a_missing_file_is_named(site, monkeypatch):
    assert "the kubeconfig missing cannot be read: No such file" in get_refusal("missing")
    assert f"{site.directory}/.kube/config cannot be read" in get_refusal(None)
    site.write(".kube/config", site.build_document())
    monkeypatch.setenv("KUBECONFIG", "missing")
    assert "none of the files that $KUBECONFIG lists exists" in get_refusal(None)


def test_an_error_in_merged_files_names_the_file_that_has_it(site, monkeypatch):
    users = site.write("users", {"users": [{"name": "default", "user": {"token-file": "a"}}]})
    monkeypatch.setenv("KUBECONFIG", f"{users}:{site.write_kubeconfig()}")
    assert get_refusal(None).startswith(f"the kubeconfig {users} has the field `token-file`")


def test_an_invalid_proxy_in_the_environment_is_refused(site, monkeypatch):
    monkeypatch.setenv("HTTPS_PROXY", "http://bob:hush/word@127.0.0.1:3128")
    path = site.write_kubeconfig({"server": "https://api.example.test"})
    assert "$HTTPS_PROXY is not a valid" in get_refusal(path)


@pytest.mark.parametrize(
    ("no_proxy", "host", "is_proxied"),
    [
        ("", "api.example.test", True),
        ("", "localhost", False),
        ("", "::1", False),
        ("*", "api.example.test", False),
        ("other.test, Example.Test", "api.example.test", False),
        ("example.test", "example.test", False),
        ("ample.test", "example.test", True),
        (".example.test", "example.test", True),
        ("*.example.test", "api.example.test", False),
        ("example.test:6443", "api.example.test", False),
        ("example.test:443", "api.example.test", True),
        ("192.0.2.0/24", "192.0.2.10", False),
        ("192.0.2.0/29", "192.0.2.10", True),
        ("192.0.2.0/24", "api.example.test", True),
        ("2.10,a/b", "192.0.2.10", True),
        ("192.0.2.10:6443", "192.0.2.10", False),
        ("[2001:db8::1]:6443", "2001:db8::1", False),
        ("2001:db8:0::1", "2001:db8::1", False),
    ],
)
def test_no_proxy_exempts_names_addresses_and_networks(monkeypatch, no_proxy, host, is_proxied):
    monkeypatch.setenv("HTTPS_PROXY", "http://127.0.0.1:3128")
    monkeypatch.setenv("NO_PROXY", no_proxy)
    monkeypatch.delenv("no_proxy", raising=False)
    assert bool(get_environment_proxy(Endpoint(host, 6443))) == is_proxied


@pytest.mark.parametrize(
    ("text", "authority", "port"),
    [
        ("https://[2001:db8::1]", "[2001:db8::1]", 443),
        ("https://[2001:db8::1]:6443", "[2001:db8::1]:6443", 6443),
        ("HTTPS://Zürich.example.test", "xn--zrich-kva.example.test", 443),
    ],
)
def test_a_url_has_the_host_header_and_the_port_that_it_implies(text, authority, port):
    url = parse_url(text)
    assert (url.authority, url.endpoint.port) == (authority, port)


def list_places(value, place=()):
    """Yield the keys that lead to each value in a document."""
    children = enumerate(value) if isinstance(value, list) else ()
    for key, child in value.items() if isinstance(value, dict) else children:
        yield (*place, key)
        yield from list_places(child, (*place, key))


def build_full_document(site):
    """Return a kubeconfig that has nearly every supported field."""
    cluster = {
        "tls-server-name": "kubernetes",
        "insecure-skip-tls-verify": False,
        "disable-compression": True,
        "proxy-url": "",
        "extensions": [{"name": EXEC_EXTENSION, "extension": {"audience": "hush"}}],
    }
    plugin = {"args": ["hush"], "env": [{"name": "A", "value": "hush"}], "installHint": "a"}
    user = site.embed_certificate() | {
        "token": TOKEN,
        "tokenFile": "",
        "username": "",
        "exec": PLUGIN | plugin | {"provideClusterInfo": True, "interactiveMode": "Never"},
        "as": "reader",
        "as-groups": ["ops"],
        "as-user-extra": {"reason": ["audit"]},
    }
    return site.build_document(cluster, user)


def load_or_refuse(path):
    """Return the kubeconfig, or None after checking that the refusal is fit to be shown."""
    try:
        return load_user_kubeconfig(path, None, len)
    except TransportError as error:
        finding = error.finding
    assert finding.hint
    assert finding.isprintable()
    assert TOKEN.partition(":")[2] not in finding
    return None


SCALARS = st.sampled_from(
    [None, True, 0, 1.5, b"\xff", date(2026, 1, 31), "", ".", "\0", "\ud800", "a\nb", "é" * 300]
) | st.text(max_size=8)
VALUES = SCALARS | st.lists(SCALARS, max_size=2) | st.dictionaries(SCALARS, SCALARS, max_size=2)


@FUZZ_SETTINGS
@given(data=st.data())
def test_a_kubeconfig_with_any_wrong_value_is_loaded_or_refused(site, data):
    original = build_full_document(site)
    document = copy.deepcopy(original)
    *parents, key = data.draw(st.sampled_from(list(list_places(original))))
    parent = document
    for parent_key in parents:
        parent = parent[parent_key]
    parent[key] = data.draw(VALUES)
    kubeconfig = load_or_refuse(site.write("config", yaml.dump(document, sort_keys=False)))
    # A request is sent only if it can still go nowhere but to the test's own server.
    if kubeconfig and kubeconfig.server == site.url and kubeconfig.settings.proxy is None:
        assert isinstance(get(site.connect(kubeconfig)), HttpResponse | NoResponse)


@FUZZ_SETTINGS
@given(
    position=st.floats(0, 1),
    removed=st.integers(0, 40),
    inserted=st.binary(max_size=4) | st.sampled_from([b"\n", b": ", b"*a", b"!!int ", b"\n---\n"]),
)
def test_a_damaged_file_is_loaded_or_refused(site, position, removed, inserted):
    cluster = {"certificate-authority-data": None, "insecure-skip-tls-verify": True}
    content = yaml.safe_dump(site.build_document(cluster)).encode()
    start = int(position * len(content))
    path = site.write("config", content[:start] + inserted + content[start + removed :])
    kubeconfig = load_or_refuse(path)
    assert kubeconfig is None or kubeconfig.server.startswith("https://")
    assert site.api.accepted == 0
