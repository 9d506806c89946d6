"""Tests that the suite and real kubectl reach the same server as the same user.

Each case writes kubeconfigs as people and tools write them, and says what the server must see.
"""

import json
import os
import shutil
import subprocess
from dataclasses import dataclass, field

import pytest
import yaml

from rke2_acceptance.cluster.queries.requests import HttpResponse
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.kube.user_kubeconfig import load_user_kubeconfig
from selftests.cluster.transport.kubeconfig_site import (
    PROXIED_NAME,
    TOKEN,
    V1,
    V1BETA1,
    Seen,
    encode,
    get,
    print_credential,
    repr_without_certificates,
)
from selftests.cluster.transport.pki import Authority, kubeconfig

BEARER = f"Bearer {TOKEN}"
WITH_TOKEN = Seen(authorization=BEARER)
AS_ALICE = Seen(certificate="alice")
CASES = []

RANCHER_KUBECONFIG = """\
apiVersion: v1
kind: Config
clusters:
- name: "prod"
  cluster:
    server: "{url}/k8s/clusters/c-m-4x7zq2lp"
    certificate-authority-data: "{authority}"
- name: "prod-cp1"
  cluster:
    server: "{url}"
    certificate-authority-data: "{authority}"

users:
- name: "prod"
  user:
    token: "{token}"


contexts:
- name: "prod"
  context:
    user: "prod"
    cluster: "prod"
- name: "prod-cp1"
  context:
    user: "prod"
    cluster: "prod-cp1"

current-context: "prod"
"""


@dataclass
class Invocation:
    """The values of --kubeconfig and --context, and the environment."""

    path: str | None = None
    context: str | None = None
    environment: dict = field(default_factory=dict)


def case(expected):
    """Add a function that returns an `Invocation`, or only a file's path, to the table."""

    def add(arrange):
        CASES.append(pytest.param(arrange, expected, id=arrange.__name__))
        return arrange

    return add


def write_rancher_kubeconfig(site):
    """Write the file that Rancher offers for download, whose CA is continued over many lines."""
    authority = encode(site.authority.certificate)
    lines = [authority[start : start + 60] for start in range(0, len(authority), 60)]
    text = RANCHER_KUBECONFIG.format(url=site.url, authority="\\\n      ".join(lines), token=TOKEN)
    return site.write("prod.yaml", text)


def through_proxy(proxy, **fields):
    return Seen(PROXIED_NAME, tls_name=PROXIED_NAME, authorization=BEARER, proxy=proxy, **fields)


@case(AS_ALICE)
def rke2_yaml(site):
    return site.write("rke2.yaml", kubeconfig(site.authority.certificate, site.alice, site.url))


@case(Seen(path="/k8s/clusters/c-m-4x7zq2lp/version", authorization=BEARER))
def rancher(site):
    return write_rancher_kubeconfig(site)


@case(WITH_TOKEN)
def rancher_authorized_cluster_endpoint(site):
    return Invocation(write_rancher_kubeconfig(site), "prod-cp1")


@case(Seen("localhost", "/k8s/clusters/local/version", "localhost", authorization=BEARER))
def rancher_with_a_public_ca_and_a_trailing_slash(site):
    server = f"https://localhost:{site.api.port}/k8s/clusters/local/"
    path = site.write_kubeconfig({"server": server, "certificate-authority-data": None})
    system_cas = site.write("ca-certificates.crt", site.authority.certificate)
    return Invocation(path, environment={"SSL_CERT_FILE": system_cas})


@case(Seen(authorization="Bearer token-of-u-b4qkhsnliz"))
def rancher_cli_as_a_plugin_on_the_path(site):
    script = print_credential(token="$1-of-${3#--user=}")
    arguments = ["token", "--server=rancher.example.test", "--user=u-b4qkhsnliz"]
    user = site.write_plugin(script, "bin/rancher", command="rancher", args=arguments, env=None)
    search_path = f"{site.directory}/bin:{os.environ['PATH']}"
    return Invocation(site.write_kubeconfig(user=user), environment={"PATH": search_path})


@case(AS_ALICE)
def relative_paths(site):
    site.write("pki/ca.crt", Authority("another").certificate + site.authority.certificate)
    site.write("team/alice.crt", b"Bag Attributes\n" + site.alice.certificate)
    site.write("team/alice.key", site.alice.key)
    cluster = {"certificate-authority": "../pki/ca.crt", "certificate-authority-data": None}
    user = {"client-certificate": "alice.crt", "client-key": "./alice.key"}
    site.write("team/config", site.build_document(cluster, user))
    return "team/config"


@case(AS_ALICE)
def one_file_with_the_key_and_the_certificate(site):
    path = site.write("kubelet-client-current.pem", site.alice.key + site.alice.certificate)
    return site.write_kubeconfig(user={"client-certificate": path, "client-key": path})


@case(WITH_TOKEN)
def the_default_file(site):
    site.write(".kube/config", site.build_document())
    return Invocation(context="default")


@case(WITH_TOKEN)
def an_explicit_file_replaces_the_variable(site):
    other = site.write("other", site.build_document(user={"token": "another-token"}))
    return Invocation(site.write_kubeconfig(), environment={"KUBECONFIG": other})


@case(WITH_TOKEN)
def merged_files_with_paths_relative_to_each(site):
    cluster = {"certificate-authority": "ca.crt", "certificate-authority-data": None}
    document = site.build_document(cluster, {"tokenFile": "token"})
    site.write("a/ca.crt", site.authority.certificate)
    site.write("b/token", f"{TOKEN}\n")
    files = [
        site.write("empty", ""),
        site.write("current", {"current-context": "default", "clusters": None}),
        "missing",
        "",
        site.write("a/config", {"clusters": document["clusters"]}),
        site.write("b/config", {"users": document["users"], "contexts": document["contexts"]}),
    ]
    return Invocation(environment={"KUBECONFIG": ":".join(files)})


@case(WITH_TOKEN)
def merged_files_that_both_use_the_name_default(site):
    cluster = {"server": f"{site.url}/second", "tls-server-name": "kubernetes"}
    second = site.build_document(cluster, site.embed_certificate() | {"as": "bob"})
    second["current-context"] = "another"
    files = [site.write_kubeconfig(), site.write("second", second)]
    return Invocation(environment={"KUBECONFIG": ":".join(files)})


@case(WITH_TOKEN)
def another_context_has_what_is_not_supported(site):
    document = site.build_document()
    old = site.build_document({"server": "http://127.0.0.1:1"}, name="old")
    old["users"][0]["user"] = {"auth-provider": {"name": "gcp"}}
    for kind in ("clusters", "users", "contexts"):
        old[kind] += document[kind]
    return Invocation(site.write("config", old), "default")


@case(Seen(authorization="Bearer token-from-the-file"))
def a_token_and_a_token_file(site):
    path = site.write("token", "token-from-the-file")
    return site.write_kubeconfig(user={"token": TOKEN, "tokenFile": path})


@case(Seen(certificate="alice", authorization=BEARER))
def a_certificate_and_a_token(site):
    return site.write_kubeconfig(user=site.embed_certificate() | {"token": TOKEN})


@case(Seen(authorization="Basic admin:hush:pässword"))
def a_username_and_password(site):
    return site.write_kubeconfig(user={"username": "admin", "password": "hush:pässword"})


@case(Seen(authorization="Basic admin:hush/word"))
def a_password_in_the_server_url(site):
    return site.write_kubeconfig({"server": site.url.replace("//", "//admin:hush%2Fword@")})


@case(
    Seen(
        certificate="alice",
        impersonation={
            "user": ["system:serviceaccount:ops:reader"],
            "uid": ["1234"],
            "group": ["ops", "system:authenticated"],
            "extra-example.com/reason": ["audit", "night"],
        },
    )
)
def impersonation(site):
    user = {
        "as": "system:serviceaccount:ops:reader",
        "as-uid": "1234",
        "as-groups": ["ops", "system:authenticated"],
        "as-user-extra": {"example.com/reason": ["audit", "night"]},
    }
    return site.write_kubeconfig(user=site.embed_certificate() | user)


@case(Seen(tls_name="kubernetes", authorization=BEARER))
def tls_server_name(site):
    return site.write_kubeconfig({"tls-server-name": "kubernetes"})


@case(WITH_TOKEN)
def insecure_skip_tls_verify(site):
    cluster = {"insecure-skip-tls-verify": True, "certificate-authority-data": None}
    return site.write_kubeconfig(cluster)


@case(Seen(authorization="Bearer prod-profile"))
def a_v1_plugin_with_a_relative_path_and_variables(site):
    script = print_credential(V1, token="$PROFILE", expirationTimestamp="2099-01-01T00:00:00Z")
    user = site.write_plugin(
        script,
        "team/bin/login",
        apiVersion=V1,
        command="./bin/login",
        env=[{"name": "PROFILE", "value": "prod-profile"}],
        interactiveMode="IfAvailable",
        provideClusterInfo=False,
    )
    path = site.write("team/config", site.build_document(user=user))
    return Invocation(path, environment={"PROFILE": "another-profile"})


@case(Seen(tls_name="kubernetes", certificate="alice"))
def a_plugin_that_prints_a_certificate_as_teleport_does(site):
    script = print_credential(
        clientCertificateData=site.alice.certificate.decode(), clientKeyData=site.alice.key.decode()
    )
    return site.write_kubeconfig({"tls-server-name": "kubernetes"}, site.write_plugin(script))


@case(WITH_TOKEN)
def a_plugin_that_prints_no_kind(site):
    output = json.dumps({"apiVersion": V1BETA1, "status": {"token": TOKEN}})
    return site.write_kubeconfig(user=site.write_plugin(f"echo '{output}'"))


@case(WITH_TOKEN)
def a_plugin_that_prints_yaml_with_an_unquoted_timestamp(site):
    status = f"status:\n  token: {TOKEN}\n  expirationTimestamp: 2099-01-01T00:00:00Z"
    output = f"ApiVersion: {V1BETA1}\nkind: ExecCredential\n{status}"
    return site.write_kubeconfig(user=site.write_plugin(f"echo '{output}'"))


@case(WITH_TOKEN)
def a_token_takes_precedence_over_a_plugin(site):
    return site.write_kubeconfig(user=site.write_plugin("exit 1") | {"token": TOKEN})


@case(through_proxy("http bob:hush@word"))
def an_http_proxy_with_a_password(site):
    proxy = site.start_proxy("http", "bob:hush%40word")
    return site.write_kubeconfig({"server": f"https://{PROXIED_NAME}", "proxy-url": proxy})


@case(through_proxy("https bob:hushword"))
def an_https_proxy(site):
    proxy = site.start_proxy("https", "bob:hushword")
    return site.write_kubeconfig({"server": f"https://{PROXIED_NAME}", "proxy-url": proxy})


@case(Seen(authorization=BEARER, proxy="socks5"))
def a_socks_proxy_as_ssh_provides_it(site):
    return site.write_kubeconfig({"proxy-url": site.start_proxy("socks5")})


@case(through_proxy("socks5 bob:hushword"))
def a_socks_proxy_with_a_password(site):
    proxy = site.start_proxy("socks5", "bob:hushword")
    return site.write_kubeconfig({"server": f"https://{PROXIED_NAME}", "proxy-url": proxy})


@case(through_proxy("http"))
def a_proxy_in_the_environment(site):
    path = site.write_kubeconfig({"server": f"https://{PROXIED_NAME}:{site.api.port}"})
    proxy = site.start_proxy("http").removeprefix("http://")
    return Invocation(path, environment={"https_proxy": proxy, "NO_PROXY": "ample.test,10.0.0.0/8"})


@case(WITH_TOKEN)
def the_environment_does_not_proxy_loopback(site):
    proxy = site.start_proxy("http")
    return Invocation(site.write_kubeconfig(), environment={"HTTPS_PROXY": proxy})


@case(Seen(authorization=BEARER, proxy="socks5"))
def proxy_url_takes_precedence_over_the_environment(site):
    path = site.write_kubeconfig({"proxy-url": site.start_proxy("socks5")})
    return Invocation(path, environment={"HTTPS_PROXY": site.start_proxy("http"), "NO_PROXY": "*"})


@case(WITH_TOKEN)
def json_with_tabs(site):
    return site.write("config.json", json.dumps(site.build_document(), indent="\t"))


@case(WITH_TOKEN)
def a_byte_order_mark_and_crlf_from_notepad(site):
    text = yaml.safe_dump(site.build_document()).replace("\n", "\r\n")
    return site.write("config", text.encode("utf-8-sig"))


@case(WITH_TOKEN)
def utf_16_from_powershell(site):
    text = yaml.safe_dump(site.build_document(name="zürich"), allow_unicode=True)
    return site.write("config", text.replace("\n", "\r\n").encode("utf-16"))


@case(WITH_TOKEN)
def two_documents_in_one_file(site):
    documents = [site.build_document(), site.build_document(user={"token": "another-token"})]
    return site.write("config", yaml.safe_dump_all(documents, explicit_start=True))


@case(WITH_TOKEN)
def extensions_and_empty_fields_as_tools_write_them(site):
    extensions = [{"name": "cluster_info", "extension": {"provider": "minikube.sigs.k8s.io"}}]
    cluster = {"extensions": extensions, "disable-compression": True, "certificate-authority": ""}
    user = {"token": TOKEN, "as-user-extra": {}, "auth-provider": None, "exec": None}
    document = site.build_document(cluster, user) | {"preferences": {"colors": True}}
    document["contexts"][0]["context"] |= {"namespace": "shop", "extensions": extensions}
    return site.write("config", document)


def prepare(site, arrange, monkeypatch):
    """Write the files of a case, set its environment, and return its invocation."""
    invocation = arrange(site)
    if isinstance(invocation, str):
        invocation = Invocation(invocation)
    for name, value in invocation.environment.items():
        monkeypatch.setenv(name, value)
    return invocation


def run_kubectl(invocation):
    """Have kubectl read /version, which takes one request and no discovery."""
    kubectl = shutil.which("kubectl")
    if kubectl is None:
        pytest.skip("kubectl is not installed")
    options = {"--kubeconfig": invocation.path, "--context": invocation.context}
    arguments = [f"{name}={value}" for name, value in options.items() if value]
    return subprocess.run(
        [kubectl, *arguments, "version"],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )


@pytest.mark.parametrize(("arrange", "expected"), CASES)
def test_the_suite_reaches_the_expected_server_as_the_expected_user(
    kubeconfig_site, monkeypatch, arrange, expected
):
    site = kubeconfig_site
    invocation = prepare(site, arrange, monkeypatch)
    loaded = load_user_kubeconfig(invocation.path, invocation.context, site.secrets.append)
    assert site.api.accepted == 0
    loaded.log_in()
    result = get(site.connect(loaded))
    assert isinstance(result, HttpResponse), result
    assert site.seen == [expected]
    assert "hush" not in repr_without_certificates(loaded)


@pytest.mark.external
@pytest.mark.parametrize(("arrange", "expected"), CASES)
def test_kubectl_reaches_the_expected_server_as_the_expected_user(
    kubeconfig_site, monkeypatch, arrange, expected
):
    completed = run_kubectl(prepare(kubeconfig_site, arrange, monkeypatch))
    assert completed.returncode == 0, completed.stderr
    assert kubeconfig_site.seen == [expected]


@pytest.mark.external
def test_a_plugin_is_told_the_same_as_by_kubectl(kubeconfig_site):
    site = kubeconfig_site
    script = f'printf "%s\\n" "$KUBERNETES_EXEC_INFO" >> info\n{print_credential(token=TOKEN)}'
    extension = {"name": "client.authentication.k8s.io/exec", "extension": {"audience": "prod"}}
    cluster = {
        "tls-server-name": "kubernetes",
        "proxy-url": site.start_proxy("http"),
        "extensions": [extension],
    }
    site.load(cluster, site.write_plugin(script, provideClusterInfo=True)).log_in()
    assert run_kubectl(Invocation("config")).returncode == 0
    lines = (site.directory / "info").read_text().splitlines()
    ours, theirs = map(json.loads, filter(None, lines))
    assert ours == theirs


@pytest.mark.external
@pytest.mark.parametrize(
    ("cluster", "user"),
    [
        ({"insecure-skip-tls-verify": True}, None),
        ({"certificate-authority": "config"}, None),
        ({"proxy-url": "ftp://127.0.0.1:1"}, None),
        ({}, {"token": TOKEN, "username": "admin", "password": "hushword"}),
        ({}, {"token": f"{TOKEN}\n"}),
        ({}, {"token": TOKEN, "as-groups": ["ops"]}),
        ({}, {"tokenFile": "missing"}),
        ({}, {"username": "admin", "password": 12345678}),
        ({}, {"exec": {"apiVersion": V1, "command": "true"}}),
        ({}, {}),
    ],
)
def test_what_the_suite_calls_invalid_does_not_work_with_kubectl(kubeconfig_site, cluster, user):
    with pytest.raises(TransportError):
        kubeconfig_site.load(cluster, user)
    assert run_kubectl(Invocation("config")).returncode != 0
    assert kubeconfig_site.seen == []
