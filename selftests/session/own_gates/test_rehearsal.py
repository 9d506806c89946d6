"""The cards of a user's gates, and what the lab does not simulate for them."""

import re

import pytest
import yaml
from kubernetes.dynamic.discovery import LazyDiscoverer
from kubernetes.dynamic.exceptions import ResourceNotFoundError

from rke2_acceptance.cluster.queries import secrets
from rke2_acceptance.records.applylog.redaction.redact import redact
from rke2_acceptance.records.applylog.redaction.replies import learn_from_reply
from rke2_acceptance.session.checks.error_messages import format_custom_check_error
from rke2_acceptance.session.own_gates.rehearsal import (
    collect_missing_kinds,
    describe_unsimulated,
    is_question,
)


def get_scenario_entry(command, rc=127):
    finding = describe_unsimulated({"command": command, "rc": rc, "unknown": ["command x"]})
    (entry,) = yaml.safe_load(redact(finding.fix[1]))
    return entry


@pytest.mark.parametrize(
    "command",
    [
        "ceph health",
        """sudo -n /bin/sh -c 'ceph -s | grep '"'"'a.b [c]'"'"' || true'""",
        "printf '%s\\n'  ${A}\n\tvelero version # {x: y}",
        "velero get --token=s3cr3t.v4lue+123456 backups",
        "velero get --password 's3cr3t.v4lue+123456' backups",
        "AWS_SECRET_ACCESS_KEY=s3cr3t.v4lue+123456 velero get backups",
        "login ghp_s3cr3t0123456789abcdef",
        "sudo -n /bin/sh -c 'login ghp_s3cr3t0123456789abcdef'",
    ],
)
def test_the_printed_reply_matches_its_command_and_has_no_secret(command):
    pattern = get_scenario_entry(command)["command"]
    assert re.search(pattern, command)
    assert not re.search(pattern, "ceph health detail")
    assert not re.search(pattern, "sudo -n /bin/sh -c 'ceph health'")
    assert "s3cr3t" not in pattern


@pytest.mark.parametrize(
    ("command", "absent", "expected"),
    [
        ("sudo -n /bin/sh -c 'command -v docker'", "command docker", True),
        ("dpkg-query -f '${Status}' -W docker-ce", "package docker-ce", True),
        ("systemctl is-active --quiet ufw", "unit ufw.service", True),
        ("systemctl stop ufw", "unit ufw.service", False),
        ("which velero; velero delete; true", "command velero", False),
        ("which sh && /opt/backup.sh", "command velero", False),
    ],
)
def test_only_a_question_about_software_may_be_answered_with_no(command, absent, expected):
    assert is_question({"command": command, "absent": [absent]}) is expected


def test_an_unknown_resource_gets_an_object_and_another_request_a_reply():
    entry = get_scenario_entry("GET /apis/a.io/v1/namespaces/b/policies/c?limit=1", 404)
    expected = {"apiVersion": "a.io/v1", "kind": "Policy", "namespace": "b", "name": "c"}
    assert entry.items() >= expected.items()
    assert get_scenario_entry("PUT /api/v1/nodes/a", 405)["request"] == "^PUT /api/v1/nodes/a$"


def test_a_kind_that_the_dynamic_client_misses_gets_an_object_even_if_the_error_is_caught(
    monkeypatch,
):
    monkeypatch.setattr(LazyDiscoverer, "search", lambda _self, **_query: [])
    findings = []
    with collect_missing_kinds(findings), pytest.raises(ResourceNotFoundError):
        object.__new__(LazyDiscoverer).get(api_version="a.io/v1", kind="Order")
    (entry,) = yaml.safe_load(findings[0].fix[1])
    assert (entry["apiVersion"], entry["kind"]) == ("a.io/v1", "Order")


def assert_password(password):
    assert password == ""


def assert_setting(settings):
    assert settings["password"] == ""


@pytest.mark.parametrize(
    ("check", "value"),
    [(assert_password, "plum velvet 17"), (assert_setting, {"password": "pear velvet 18"})],
)
def test_a_value_with_a_secret_name_is_hidden(check, value, monkeypatch):
    monkeypatch.setattr(secrets, "_reply_listeners", {learn_from_reply})
    with pytest.raises(AssertionError) as error:
        check(value)
    finding = format_custom_check_error(error.value, is_gate=True)
    assert finding.headline.endswith("is '[redacted]', expected ''")


def assert_healthy(volume):
    assert volume["state"] == "healthy", "repair it"


def assert_mentioned(output):
    assert "a in b" in output


def assert_enough(count):
    assert count >= 3


@pytest.mark.parametrize(
    ("check", "value", "headline", "details"),
    [
        (
            assert_healthy,
            {"metadata": {"name": "data"}, "state": "a == b"},
            "volume['state'] is 'a == b', expected 'healthy'",
            ("volume is data", "repair it"),
        ),
        (assert_mentioned, "c", "output is 'c', expected it to contain 'a in b'", ()),
        (assert_enough, 2, "count is 2, expected at least 3", ()),
    ],
)
def test_a_comparison_shows_what_was_observed_and_expected(check, value, headline, details):
    with pytest.raises(AssertionError) as error:
        check(value)
    finding = format_custom_check_error(error.value, is_gate=True)
    assert (finding.headline, finding.details[:-2]) == (headline, details)


GATES = '''
    from contextlib import suppress
    from kubernetes import client
    import limits
    phase("own", "Own")

    @pytest.fixture(scope="module")
    def version(get_host):
        with suppress(Exception):
            return get_host("{server}").run("velero version").stdout

    @pytest.fixture
    def cleanup(get_host):
        yield
        get_host("{server}").run("velero delete 2>/dev/null; true")

    @gate("own.fixture")
    def test_fixture(version): assert version

    @gate("own.cached")
    def test_cached(version): assert version is None

    @gate("own.teardown")
    def test_teardown(cleanup): assert True

    @gate("own.absent", on="{server}")
    def test_absent(host): assert not host.exists("docker")

    @gate("own.present", on="{server}")
    def test_present(host): assert host.exists("velero")

    @gate("own.unit", on="{server}")
    def test_unit(host): assert host.service("iscsid").is_running

    @gate("own.caught")
    def test_caught(kube):
        api = client.CustomObjectsApi(kube)
        with suppress(Exception):
            api.list_cluster_custom_object("longhorn.io", "v1beta2", "volumes")

    @gate("own.missing")
    def test_missing(kube):
        client.CustomObjectsApi(kube).list_cluster_custom_object("a.io", "v1", "things")

    @gate("own.text")
    def test_text(kube):
        assert client.CoreV1Api(kube).read_namespaced_pod_log("web", "shop") == "ok"

    @gate("own.helper")
    def test_helper():
        """The limit is 256."""
        limits.require(384)

    @pytest.mark.drill
    @gate("own.drill", on="{server}")
    def test_drill(host): host.run("ceph osd set noout")
'''


@pytest.mark.thorough
def test_a_rehearsal_is_unknown_wherever_the_lab_lacks_something(repository):
    server = yaml.safe_load(repository.inventory.read_text())["nodes"][0]["name"]
    repository.write(GATES.format(server=server))
    repository.write("def require(limit): assert limit == 256", "limits.py")
    repository.write("import limits", "conftest.py")
    scenario = "name: a\nreplies: [{request: /things, status: 404, body: 404 page not found},"
    scenario += " {request: /pods/web/log, body: ok}]"
    (repository.path / "scenario.yaml").write_text(scenario)
    options = ("-m", "gate_own", "--authorize=lead", "--scenario=scenario.yaml")
    output = repository.run("runbook", *options, status=1)
    verdicts = repository.verdicts
    assert verdicts.pop("own.helper") == "FAIL"
    assert verdicts.pop("own.text") == "PASS"
    assert verdicts.pop(f"own.absent[{server}]") == "PASS"
    assert "own.absent: the lab answered that this is absent: command docker" in output
    assert list(verdicts.values()) == ["UNKNOWN"] * 8
    assert "limit is 384, expected 256 claim The limit is 256." in output
    assert """- {host: '*', command: '^ceph osd set noout$', stdout: "", rc: 0}""" in output
    assert "404: it does not serve /apis/a.io/v1/things" in str(repository.lines)


@pytest.mark.thorough
def test_the_lab_refuses_a_file_that_has_more_than_settings(repository):
    (repository.path / "settings.yaml").write_text("ssh: {user: ubuntu}")
    output = repository.run(
        "health", "H11", "--ssh=server-1", "--inventory=settings.yaml", is_command=True, status=4
    )
    assert "--lab would ignore settings.yaml" in output
