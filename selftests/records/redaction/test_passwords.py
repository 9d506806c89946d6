"""No piece of a password survives in a URL, a DSN or a parser's error, whatever it consists of."""

import base64
import json
import random
import re
import string
import urllib.parse
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries import secrets as secret_registry
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.passwords import REGISTRIES_PATH, register_registry_passwords
from rke2_acceptance.components.nodes.rke2_config import parse_config_file
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.records.applylog.redaction import environment_secrets
from rke2_acceptance.records.applylog.redaction.redact import Redactor
from selftests.components.texts import startup_replies
from selftests.components.world import Reply, build_result, wetopi

AWKWARD_CHARACTERS = string.punctuation + "äß€密"
USERS = ("rke2", "ada@example.com", "CORP\\ada", "first.last")
URLS = (
    "http://{}@proxy.example.com:3128",
    "postgres://{}@db:5432/k?sslmode=require",
    "https://{}@[fd00::1]:443/path",
    "socks5://{}@proxy",
    "mysql://{}@tcp(db.example.com:3306)/k",
    "{}@tcp(db.example.com:3306)/k",
    "{}@unix(/run/mysqld.sock)/k",
    "{}@proxy.example.com:3128",
)
DIGEST = "sha256:" + "0123456789abcdef" * 4
PASSWORD = "Zq7vKd93#mXw2/Hn4tRb82"


def quote(text):
    """Quote a text as Go's `%q` does."""
    return json.dumps(text, ensure_ascii=False)


def generate_password(rng):
    """Return a password with awkward characters, and the random words between them."""
    words = [f"Z{''.join(rng.choices(string.ascii_letters, k=5))}7" for _ in range(3)]
    gaps = ["".join(rng.choices(AWKWARD_CHARACTERS, k=rng.randint(1, 2))) for _ in range(3)]
    start = rng.choice(["", "", "1234", gaps[2]])
    return f"{start}{words[0]}{gaps[0]}{words[1]}{gaps[1]}{words[2]}", words


def list_lines(url):
    """Return the ways in which programs log a URL that they cannot use."""
    error = f"invalid proxy address {quote(url)}"
    return [
        f"cannot use {url} any more",
        f"level=fatal msg={quote(error)}",
        json.dumps({"at": "10:00", "url": url, "by": "ops@example.org"}, separators=(",", ":")),
        repr({"url": url}),
    ]


def describe_parse_error(url):
    """Return the error of Go's `url.Parse`, which cuts a URL at `#` and its host at `/` or `?`."""
    parsed = url.partition("#")[0]
    authority = re.split("[/?]", parsed.partition("://")[2])[0]
    port = authority.rpartition("@")[2].rpartition(":")[2]
    return f"parse {quote(parsed)}: invalid port {quote(':' + port)} after host"


@pytest.mark.parametrize("template", URLS)
def test_an_unknown_password_is_hidden_whatever_its_characters(template):
    rng = random.Random(template)
    redactor = Redactor()
    for _ in range(40):
        password, words = generate_password(rng)
        url = template.format(f"{rng.choice(USERS)}:{password}")
        lines = list_lines(url)
        if "://" in template:
            lines += [describe_parse_error(url), f"msg={quote(describe_parse_error(url))}"]
        for line in lines:
            cleaned = redactor.redact_text(line)
            assert not [word for word in words if word in cleaned], (line, cleaned)


@pytest.mark.parametrize(
    "template",
    [
        "bad proxy http://ada:«Hn4t/x»@proxy.example.com",
        "bad proxy http://ada:«/Hn4t»@proxy.example.com",
        "bad proxy http://ada:«1234/Hn4t»@proxy.example.com",
        "bad proxy http://ada:«two or three@words»@proxy.example.com:3128 in use",
        'bad proxy "http://ada:«p@ss word»@proxy.example.com"',
        "redis://:«Hn4t#x»@cache:6379/0",
        r'{"url":"http:\/\/ada:«Hn4t\/x»@proxy","by":"ops@example.org"}',
        "https://a:«Hn4t»@one:2379,https://b:«Rb82»@two:2379",
        "https://10.0.0.1:443/login?next=http://ada:«Hn4t»@proxy",
        "/login?next=http%3A%2F%2Fada%3A«Hn4t%2Fx»%40proxy",
        f"oci://ada:«Hn4t@x»@registry.example.com/app:1.0@{DIGEST}",
        "https://«0123456789abcdef01234567»:«x-oauth-basic»@git.example.com/a",
        "invalid DSN rke2:«Hn4t»@tcp(db.example.com:3306)",
        "invalid DSN rke2:«two words»@tcp(db.example.com:3306)/k",
        "invalid DSN rke2:«hunter»@/k",
        "invalid DSN mysql:«Hn4t»@tcp(db)/k",
        "invalid DSN :«Hn4t»@tcp(db)/k",
        "invalid DSN rke2:«/Hn/4t»@v1.example.com:3306/k",
        "bad proxy http://ada:«Hn4t, Rb82»@proxy:3128",
        "HTTPS_PROXY=ada:«Hn4t»@proxy.example.com",
        "host=db user=rke2 password=«Hn4t'Rb82» dbname=k",
        "the line ends in postgres://rke2:«Hn4tRb»",
        'parse "postgres://rke2:«Hn4t»": invalid port ":«Hn4t»" after host',
        'parse "http://ada:«Hn4t@Rb:82x»": invalid port ":«82x»" after host',
        'parse "http://ada:«Hn4t%zz»@proxy:3128": invalid URL escape "«%zz»"',
        'parse "http://ada:«Hn^4t»": invalid character "«^»" in host name',
        'parse "my_user:«Hn4t»": first path segment in URL cannot contain colon',
        r'msg="invalid port \":«Hn\\\"4t»\" after host"',
        'invalid port ":«Hn4tRb»',
        "dial tcp: address «ada:Hn4t:80»: too many colons in address",
        "default addr for network '«rke2:Hn4t»' unknown",
        "Port could not be cast to integer value as '«Hn4t»'",
        "yaml: unknown anchor '«Hn4t»' referenced",
        "cannot unmarshal !!str `«Hn4tRb8...»` into registries.AuthConfig",
    ],
)
def test_exactly_the_marked_parts_are_hidden(template):
    text = re.sub("[«»]", "", template)
    assert Redactor().redact_text(text) == re.sub("«.*?»", "[redacted]", template)


@pytest.mark.parametrize(
    "text",
    [
        f"rancher/hardened-etcd:v3.5.21-k3s1@{DIGEST}",
        f'pulling "registry.example.com:5000/app:1.0@{DIGEST}": not found',
        f"docker-pullable://registry:5000/app:1.0@{DIGEST}",
        "docker://nginx:latest",
        "mysql://root@tcp(db)/k module:go.etcd.io/etcd@v3.5.21",
        'Get "https://10.0.0.1:6443/apis/users/ada@example.com": EOF',
        'Get "https://lb:9345/cacerts": EOF, tell ops@example.com',
        '{"url":"https://lb:9345","by":"ops@example.com"}',
        "https://[fd00::1]:6443/a@b and https://fd00::1:6443",
        'parse "10.0.0.1:9345": first path segment in URL cannot contain colon',
        "address fd00::1:6443: too many colons in address",
        "ssh://git@github.com:22/a/b.git git@github.com:a/b.git",
        "ProxyJump=ubuntu@first:22,ubuntu@second:2222",
        'User "oidc:ada.lovelace@example.com" cannot list pods',
        '{"caller":"v3@v3.5.21/retry_interceptor.go:63"}',
        "nas:/volume1/@backups 0::/system.slice/getty@tty1.service",
        "cannot unmarshal !!str `7d` into int",
    ],
)
def test_text_without_a_password_is_kept(text):
    assert Redactor().redact_text(text) == text


def test_every_piece_and_encoding_of_a_learned_password_is_hidden():
    rng = random.Random(0)
    for _ in range(30):
        password, words = generate_password(rng)
        redactor = Redactor()
        redactor.add_password(password, "ada")
        login = base64.b64encode(f"ada:{password}".encode()).decode()
        start = rng.randrange(len(password) - 7)
        piece = password[start : start + rng.randint(8, 20)]
        assert redactor.redact_text(f"got {login} back") == "got [redacted] back"
        assert piece not in redactor.redact_text(f"lookup {piece}: no such host")
        for form in (urllib.parse.quote_plus(password), quote(quote(password)), ascii(password)):
            cleaned = redactor.redact_text(f"got {form} back")
            assert not [word for word in words if word in cleaned], cleaned


def test_the_pieces_of_a_password_do_not_remove_our_own_words_or_a_nodes_name():
    redactor = Redactor()
    redactor.declare_public(["zq-prod-cp01"])
    redactor.add_password("snapshot#zq-prod-cp#[redacted]")
    text = "the snapshot on zq-prod-cp01 is [redacted]"
    assert redactor.redact_text(text) == text


@pytest.fixture
def redactor(monkeypatch):
    """Return a new redactor that learns what the parsers register."""
    redactor = Redactor()
    monkeypatch.setattr(secret_registry, "_listeners", {redactor.add_secret})
    monkeypatch.setattr(secret_registry, "_password_listeners", {redactor.add_password})
    for module in ("environment_secrets", "redact"):
        monkeypatch.setattr(
            f"rke2_acceptance.records.applylog.redaction.{module}.REDACTOR", redactor
        )
    parse_config_file.cache_clear()
    register_registry_passwords.cache_clear()
    return redactor


def read_settings(config="", drop_ins=(), unit="", registries=""):
    """Read the settings of a node with these files, whether or not they are valid."""
    (output,) = startup_replies(config, drop_ins=drop_ins).values()
    output = output.replace("[Service]\n", f"[Service]\n{unit}\n")
    output += f"\0file {REGISTRIES_PATH}\0{registries}"

    def send(requests):
        return {request: build_result(request, Reply(output)) for request in requests}

    try:
        return Startup(wetopi(), SimpleNamespace(send=send)).settings(wetopi().nodes[0])
    except InconclusiveError as error:
        return error


@pytest.mark.parametrize(
    "files",
    [
        {"config": f"datastore-endpoint: 'postgres://ada@example.com:{PASSWORD}@db/k'"},
        {"config": f"datastore-endpoint: 'rke2:{PASSWORD}@tcp(db)/k'"},
        {"config": f"datastore-endpoint: 'postgres://db/k?user=a&password={PASSWORD}'"},
        {"config": f"datastore-endpoint: 'https://a:b@one,https://a:{PASSWORD}@two'"},
        {"config": f"datastore-endpoint: 'postgres://a:{urllib.parse.quote(PASSWORD)}@db'"},
        {"config": f"etcd-s3-proxy: 'ada:{PASSWORD}@proxy'"},
        {"config": f"etcd-s3-secret-key: '{PASSWORD}'"},
        {"config": f"etcd-s3-secret-key: *{PASSWORD}"},
        {"config": f"kube-apiserver-extra-env: ['HTTP_PROXY=http://a:{PASSWORD}@proxy']"},
        {"config": f"a: [\ndatastore-endpoint: mysql://a:{PASSWORD}@tcp(db)/k"},
        {"config": "a: [", "drop_ins": [("b.yaml", f"etcd-s3-secret-key: '{PASSWORD}'")]},
        {"unit": f"Environment=CONTAINERD_HTTPS_PROXY=http://ada:{PASSWORD}@proxy"},
        {"unit": f"Environment=https_proxy=ada:{PASSWORD}@proxy:3128"},
        {"registries": f"configs: {{a: {{auth: {{password: '{PASSWORD}'}}}}}}"},
        {"registries": f"configs:\n  a:\n    auth:\n      password: *{PASSWORD}"},
        {"registries": f"auth: {base64.b64encode(f'ada:{PASSWORD}'.encode()).decode()}"},
        {"registries": f"mirrors: {{a: {{endpoint: ['https://ada:{PASSWORD}@mirror']}}}}"},
    ],
)
def test_the_passwords_in_a_nodes_files_are_learned(redactor, files):
    line = "lookup Hn4tRb82: no such host"
    assert redactor.redact_text(line) == line
    read_settings(**files)
    assert redactor.redact_text(line) == "lookup [redacted]: no such host"


def test_the_password_of_the_workstations_proxy_is_learned(redactor):
    environment_secrets.register_environment_secrets({"https_proxy": f"http://a:{PASSWORD}@proxy"})
    assert redactor.redact_text("lookup Hn4tRb82") == "lookup [redacted]"


def test_a_token_is_hidden_where_go_has_quoted_it():
    token = 'Zq7vKd93"é\\Hn4tRb82'
    redactor = Redactor()
    redactor.add_secret(token)
    for text in (quote(token), quote(quote(token))):
        assert not re.search("Zq7vKd93|Hn4tRb82", redactor.redact_text(f"cannot use {text} here"))
