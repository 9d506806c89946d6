"""Command lines and Helm's values are removed from errors, and the errors' own words are kept."""

import json

import pytest

from rke2_acceptance.records.applylog.redaction.redact import Redactor

VALUE = "KjIgx88benNyjO"
ERRORS = [
    'exec: "redis-server <--requirepass @>": executable file not found in $PATH: unknown',
    'exec: "<--pin=@>": executable file not found in $PATH',
    'exec: "<PW=@ run>": executable file not found in $PATH',
    'exec: "sh <-c \\"a\\": @>": executable file not found in $PATH',
    'exec: "/app <-p @>": stat /app <-p @>: no such file or directory: unknown',
    'exec: "/app <a\\n@>": stat /app <a\n@>: no such file or directory',
    "executable file `app <-p @>` not found in $PATH",
    'Exec lifecycle hook ([sh <-c login @>]) for Container "app" failed',
    "command 'sh <-c login @>' exited with 1: ",
    'Liveness probe failed: command "login <@>" timed out',
    'Liveness probe failed: command timed out: "login <@>" timed out after 1s',
    '"ExecSync cmd from runtime service failed" containerID="ab" cmd=[<"login","@">]',
    "container &Container{<Name:app,Command:[login @],Env:[]EnvVar{},>} start failed in pod a",
    "Command '['vault', <'@']>' returned non-zero exit status 2.",
    'yaml: invalid map key: <map[interface {}]interface {}{"@":interface {}(nil)}>',
    'yaml: invalid map key: <[]interface {}{"@"}>',
    "yaml: cannot decode !!str `<@>` as a !!int",
    "cannot unmarshal !!str `<KjIgx88...>` into map[string]string",
    "destination for a.b is a table. Ignoring non-table value (<@>)",
    'failed parsing --set-string data: key "<@>" has no value',
    'metadata.labels: Invalid value: "<@!>": a valid label must be an empty string',
    'Invalid value: core.PodTemplateSpec{<Env:[]core.EnvVar{Value:"@"}>}: field is immutable',
    "- at '/db/login': '<@>' does not match pattern '^[a-z]+$'",
    'Invalid value: {"Args":[<"-p","@">],"WorkingDir":"","Env":null}: field is immutable',
    'Invalid value: {"Env":[<{"Name":"A","Value":"@"}>],"Resources":{}}: field is immutable',
    'runc create failed: invalid environment variable "MAIL=<@>": contains nul byte',
    "range can't iterate over <@>",
    "`helm template . --namespace a --set <db.login=@ --set b=@>` failed exit status 1",
    'patch: Invalid value: "<map[data:map[db:plumtree] metadata:map[]]>": illegal base64 data',
    "The order in patch list: [<map[name:A value:@] map[name:A value:b]>] doesn't match $set",
    "The order in patch list:\n[<map[name:A value:@]>]\n doesn't match $setElementOrder list:",
    "error when patching: map: map[<value:@>] does not contain declared merge key: name",
    'Get "https://registry.example/layer?X-Amz-Signature=<@>&a=1": EOF',
]
"""Errors in which `@` stands for a secret, and the text between `<` and `>` must be removed."""


def expand(template):
    """Return the error as it is logged, and as it must be shown."""
    parts = template.replace(">", "<").split("<")
    logged = "".join(parts).replace("@", VALUE)
    return logged, "[redacted]".join(parts[::2])


@pytest.mark.parametrize("template", ERRORS)
def test_only_the_repeated_input_is_removed(template):
    logged, shown = expand(template)
    assert Redactor().redact_text(logged) == shown


@pytest.mark.parametrize("template", ERRORS)
def test_it_is_also_removed_if_the_error_is_quoted_or_cut(template):
    logged, _ = expand(template)
    texts = [json.dumps(logged), json.dumps(json.dumps(logged))]
    if logged.startswith("exec"):
        texts.append(logged.partition(VALUE)[0] + VALUE)
    for text in texts:
        assert VALUE[:7] not in Redactor().redact_text(text)


@pytest.mark.parametrize(
    "text",
    [
        'exec: "apparmor_parser": executable file not found in $PATH',
        'exec: "/bin/app": stat /bin/app: no such file or directory',
        'spec.replicas: Invalid value: "two": must be an integer',
        "UPGRADE FAILED: pod coredns-5f7d8c9b6d-x2x4z: ipv4NativeRoutingCIDR is not set",
        'mapping key "podAnnotations" already defined',
        "failed to get token: connection refused",
        'failed to validate token: Get "https://127.0.0.1:6444/cacerts": EOF',
        "failed to fetch anonymous token: unexpected status: 401",
        "failed to fetch oauth token: 401 Unauthorized",
        "failed to refresh the token: x509: certificate has expired",
        'level=error msg="failed to retrieve token: Unauthorized"',
        '{"message":"cannot get token: timeout","code":500}',
        "invalid continue token: continue key is not valid",
        "error getting credentials: dial tcp 10.43.0.1:443: i/o timeout",
        "failed authorization: access denied",
        "authorization: bearer token is missing",
        "authorization:\n  mode: Webhook",
        '"authorization":{"mode":"Webhook"}',
    ],
)
def test_the_ordinary_words_of_an_error_are_kept(text):
    assert Redactor().redact_text(text) == text


@pytest.mark.parametrize(
    "text",
    [
        "failed to join with token: swordfish is not valid",
        "wrong password: swordfish",
        "Authorization: swordfish",
        "Authorization: ApiKey swordfish",
    ],
)
def test_other_words_in_the_same_place_are_hidden(text):
    assert "swordfish" not in Redactor().redact_text(text)
