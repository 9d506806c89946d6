"""No secret is kept of RKE2's configuration, however YAML writes the values."""

import json
from types import SimpleNamespace

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.results import ParseError, value_or_unknown
from rke2_acceptance.components.nodes.rke2 import Rke2
from rke2_acceptance.components.nodes.rke2_config import (
    CONFIG_PATH,
    RETAINED_CONFIG_KEYS,
)
from rke2_acceptance.components.nodes.setting_values import reduce_settings
from rke2_acceptance.components.nodes.startup import Startup
from selftests.components.nodes.config_text import parse_config
from selftests.components.real_shell import ShellClient
from selftests.components.world import Reply, build_result, wetopi
from selftests.lab.world import ask, world_at

SECRET = "CANARY/wJalr+XUtnFEMI="
NODE = wetopi().node("rke-cp02")
KEY = "etcd-s3-secret-key"
EXPECTED = {"cni": ("none",), "tls-san": ("a", "b")}

SECRET_ENTRIES = {
    "same line": f"{KEY}: {SECRET}",
    "next line": f"{KEY}:\n  {SECRET}",
    "after a comment and an empty line": f"{KEY}: # {SECRET}\n\n# it's here\n  {SECRET}",
    "literal block": f"{KEY}: |\n  {SECRET}\n\n  server: {SECRET}",
    "folded block": f"{KEY}: >-2 # note\n   {SECRET}\n  server: {SECRET}",
    "block with an open quote": f'{KEY}: |+\n  "{SECRET}',
    "plain on several lines": f"{KEY}: {SECRET}\n  server:{SECRET}\n\n  {SECRET}",
    "plain with quotes": f"{KEY}: it's \"{SECRET}#x",
    "double quotes, indented": f'{KEY}: "{SECRET}\n  server: {SECRET}"',
    "double quotes, first column": f'{KEY}: "{SECRET}\nserver: {SECRET}\n"',
    "escaped quote": f'{KEY}: "a\\"\nserver: {SECRET}\\\ncni: {SECRET}\\\\"',
    "single quotes, first column": f"{KEY}: 'it''s\nserver: {SECRET}'",
    "quotes on the next line": f'{KEY}:\n  "a # b\nserver: {SECRET}"',
    "flow list": f"{KEY}: [{SECRET}, 'a]', # ]\nserver: {SECRET}]",
    "flow mapping": f'{KEY}: {{a: "}}",\nserver: {SECRET}\n}}',
    "list": f"{KEY}:\n  - {SECRET}\n  - '{SECRET}' # note",
    "list in the first column": f"{KEY}:\n- {SECRET}\n- server: {SECRET}",
    "quoted item on several lines": f'{KEY}:\n- "a\nserver: {SECRET}"\n- b',
    "block in a list": f"{KEY}:\n  - |\n    {SECRET}\n  - b",
    "mapping": f"{KEY}:\n  server: {SECRET}\n  cni:\n    - {SECRET}",
    "anchor": f"{KEY}: &key\n  {SECRET}",
    "anchor and alias": f"{KEY}: &key {SECRET}\nagent-token: *key",
    "tag": f'{KEY}: !!str &key "a\nserver: {SECRET}"',
    "explicit key": f"? {KEY}\n: {SECRET}",
    "double-quoted key": f'"{KEY}" :\n  {SECRET}',
    "single-quoted key": f"'{KEY}':\n  {SECRET}",
    "appending key": f"{KEY}+:\n  - {SECRET}",
    "short key": f"t: {SECRET}",
    "comment": f"# {KEY}: {SECRET}\n  # {SECRET}",
}
PLAIN_DOCUMENT = f"cni: none\n{KEY}:\n  {SECRET}\ntls-san:\n  - a\n  - b\n"
AS_DICT = yaml.safe_load(PLAIN_DOCUMENT)
READABLE_DOCUMENTS = {
    "no final line break": PLAIN_DOCUMENT.rstrip(),
    "CRLF": PLAIN_DOCUMENT.replace("\n", "\r\n"),
    "CR": PLAIN_DOCUMENT.replace("\n", "\r"),
    "byte order mark": f"\ufeff{PLAIN_DOCUMENT}",
    "markers": f"%YAML 1.1\n# {SECRET}\n--- # {SECRET}\n\n{PLAIN_DOCUMENT}...\n",
    "indented": "---\n# note\n" + "".join(f"   {line}\n" for line in PLAIN_DOCUMENT.splitlines()),
    "JSON on one line": json.dumps(AS_DICT, separators=(",", ":")),
    "indented JSON": json.dumps(AS_DICT, indent=2),
    "JSON in the first column": json.dumps(AS_DICT, indent=0),
    "JSON with a key in a value": json.dumps(AS_DICT | {"token": f'", "server": "{SECRET}'}),
    "flow mapping": f"{{ # {SECRET}\ncni: none, token: {SECRET},\n tls-san: [a, b], }}",
    "values on the next line": "cni:\n  none\ntls-san:\n  a,\n  b\n",
    "blocks": "cni: |-\n  none\ntls-san: >\n  a,\n  b\n",
    "quotes": "\"cni\": 'none'\n'tls-san': \"a,\nb\"\n",
    "lists": "cni:\n- none\ntls-san: [\n  a,\n  'b'\n]\n",
    "anchors and tags": "cni: !!str none\ntls-san: &names\n  - &first a\n  - b\n",
    "explicit keys": "? cni\n: none\n? tls-san\n: [a, b]\n",
    "appending": "cni: none\ntls-san: a\ntls-san+: b\n",
    "comments": f"cni: none # t: {SECRET}\ntls-san: # {SECRET}\n#{SECRET}\n- a # it's\n- b\n",
    "tabs": "cni:\tnone\t# note\ntls-san: [a,\tb]\t\n",
    "JSON with tabs": json.dumps(AS_DICT, indent="\t"),
    "repeated appending": "cni: none\ntls-san+: a\ntls-san+: b\n",
    "aliases": "x: &a none\ncni: *a\nz: &a [a, b]\ntls-san: *a\n",
    "an ignored merge key": f"{PLAIN_DOCUMENT}<<: {{server: 'https://a'}}\n",
    "an ignored second document": f"{PLAIN_DOCUMENT}---\ncni: canal\n",
}
MISTYPED_DOCUMENTS = {
    "value without its key": f"cni: none\n  {SECRET}\n",
    "secret as a key": f"{SECRET}: a\n",
    "alias of a secret": f"token: &a {SECRET}\nserver: *a\n",
    "alias of a redefined anchor": f"cni: &a none\ntoken: &a {SECRET}\nserver: *a\n",
    "alias as a key": f"token: &a server\n*a : {SECRET}\n",
    "merge key": f"token: &a\n  server: {SECRET}\n<<: *a\n",
    "escape in a key": f'"\\x73erver": {SECRET}\n',
    "tag on a key": f"!!str server: {SECRET}\n",
    "several documents": f"cni: none\n---\nserver: {SECRET}\n",
    "several documents after a block": f"token: |\n  a\n---\nserver: {SECRET}\n",
    "several JSON documents": f'{{"cni": "none"}}\n{{"server": "{SECRET}"}}\n',
    "unclosed quote": f'token: "a\nserver: {SECRET}\n',
    "unclosed quote of a wanted key": f'cni: "none\ntoken: {SECRET}\nprofile: cis"\n',
    "unclosed list": f"tls-san: [a,\ntoken: {SECRET}\n",
    "secret indented below a value": f"cni: none\n  token: {SECRET}\n",
    "secret indented below a list": f"tls-san:\n  - a\n  token: {SECRET}\n",
    "secret in a wanted mapping": f'cni: {{"token":"{SECRET}"}}\n',
    "secret in the first column": f"cni: none\ntoken:\n{SECRET}\n",
    "wanted key indented by mistake": f"token: a\n  server: {SECRET}\n",
    "open quote in a list's block": f'token:\n- |\n  - "a\nserver: {SECRET}\nb: c"\n',
    "nested lists": f"token: [[a],\nserver: {SECRET}]\n",
    "comment sign in a value": "cni: |\n  none #x\n",
    "Unicode line break": f"cni: none\u2028token: {SECRET}\n",
    "control characters": f"\fcni: {SECRET}\v",
    "not a mapping": f"- {SECRET}\n",
}


@pytest.fixture(scope="module")
def world():
    return world_at("c")


@pytest.fixture(params=["real shell", "lab"])
def read_config(request, tmp_path, world):
    """Return a function that reads a file, and fails if the secret is in what is kept."""

    def send_to_lab(requests):
        (sent,) = requests
        reply = ask(world, NODE.name, sent.command, limit=60)
        assert reply.known
        assert sent.secret
        return {sent: build_result(sent, Reply(reply.out, stderr=reply.err, rc=reply.rc))}

    def read(text):
        if request.param == "lab":
            world.hosts[NODE.name].files.add_file(CONFIG_PATH, text.encode(), 0o600)
            client = SimpleNamespace(send=send_to_lab)
        else:
            client = ShellClient(tmp_path)
            client.write("etc/config.yaml", text)
        assert "CANARY" not in repr(Startup(wetopi(), client).settings(NODE))
        return Rke2(wetopi(), client).config_values(NODE)

    return read


@pytest.mark.thorough
@pytest.mark.parametrize("entry", SECRET_ENTRIES.values(), ids=SECRET_ENTRIES)
def test_a_secret_is_not_kept_and_hides_no_other_key(read_config, entry):
    text = f"{entry}\ncni: none\n{entry.replace('key', 'key2')}\ntls-san: [a, b]\n"
    assert yaml.safe_load(text).keys() & {"cni", "server", "tls-san"} == EXPECTED.keys()
    assert read_config(text) == EXPECTED


@pytest.mark.thorough
@pytest.mark.parametrize("text", READABLE_DOCUMENTS.values(), ids=READABLE_DOCUMENTS)
def test_wanted_values_are_read_correctly(read_config, text):
    assert read_config(text) == EXPECTED


@pytest.mark.parametrize("text", MISTYPED_DOCUMENTS.values(), ids=MISTYPED_DOCUMENTS)
def test_a_misplaced_secret_is_in_neither_the_values_nor_the_error(read_config, text):
    assert "CANARY" not in repr(value_or_unknown(lambda: read_config(text)))


@pytest.mark.parametrize(
    "text",
    ["a: " + "[" * 500 + "]" * 500, "a: &a x\n" + "a: &a [*a, *a, *a]\n" * 50],
    ids=["nesting", "aliases"],
)
def test_a_document_beyond_a_limit_is_refused(text):
    with pytest.raises(ParseError, match="more than 64 levels, or aliases that expand"):
        parse_config(text)


@pytest.mark.parametrize("text", ["", "\n", "---\n", f"# {SECRET}", "{}\n", f"other: {SECRET}"])
def test_a_file_without_wanted_keys_has_no_values(read_config, text):
    assert read_config(text) == {}


FRAGMENTS = [
    *("\ncni: ", "\nserver: ", "\ntoken: ", "\ntoken:", "\n- ", "\n  - ", "\n    - ", "\n  ", "\n"),
    *('"', "'", "\\", "[", "]", "{", "}", ",", " #", "|", ">", "&a ", "!!str ", ": ", " ", "a"),
]


@pytest.mark.thorough
@settings(max_examples=150, derandomize=True, deadline=None)
@given(fragments=st.lists(st.sampled_from(FRAGMENTS), max_size=12))
def test_the_parser_agrees_with_pyyaml_on_strings(fragments):
    text = "token: " + "".join(fragments) + "\ntls-san: a\n"
    try:
        document = yaml.load(text, yaml.CSafeLoader)
    except yaml.YAMLError, ValueError:
        return
    keys = document.keys() & {"token", *RETAINED_CONFIG_KEYS}
    strings = {key: [document[key]] for key in keys if isinstance(document[key], str)}
    assert reduce_settings(strings).items() <= parse_config(text).items()
