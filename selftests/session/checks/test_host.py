"""Tests of `host` and `get_host` in custom checks, and of the resulting verdicts."""

import re

import pytest

from selftests.session.suite import log_lines

pytestmark = pytest.mark.thorough


KEEPALIVED = """
@pytest.mark.nodes("control-plane")
def test_a(host): assert host.service("keepalived").is_running
"""
TOKEN = "'/var/lib/rancher/rke2/server/token'"


def test_each_control_plane_has_its_verdict(folder):
    folder.write(KEEPALIVED)
    result = folder.run("--lab", fresh=True)
    assert result.status == 0, result.text
    assert folder.verdicts == {f"test_a[rke-cp0{n}]": "PASS" for n in (1, 2, 3)}
    faults = [{"keepalived-stopped": {"node": "rke-cp02"}}, {"ssh-refused": {"host": "rke-cp03"}}]
    result = folder.run("--lab", "-vv", faults=faults)
    assert result.status == 1
    assert list(folder.verdicts.values()) == ["PASS", "FAIL", "UNKNOWN"]
    assert "rke-cp02: systemctl is-active keepalived" in result.text
    assert "refused" in folder.outcomes["test_a[rke-cp03]"][1]
    rows = [
        (line["kind"], line["verdict"])
        for line in log_lines(folder.path / "reports")
        if "verdict" in line
    ]
    assert rows[-3:] == [("check", "PASS"), ("check", "FAIL"), ("check", "UNKNOWN")]
    # The lab keeps the CA that the log has seen, but not the complete cluster.
    assert (folder.path / "reports/.lab/applied").read_text().strip() == "b"


def test_nodes_narrows_by_role_and_name(folder):
    folder.write("""
        @pytest.fixture(scope="module")
        def name(host): return host.check_output("hostname")
        def test_all(name, request): assert name in request.node.name
        @pytest.mark.nodes("worker", "ops01", "rke-platform01")
        def test_some(name, request): assert name in request.node.name
    """)
    result = folder.run("--lab")
    for expected in ("all: 6 of 6", "some: 4 of 4", "2 of 2 checks PASS"):
        assert expected in result.text, result.text
    assert "test_some[wetopi-ops01]" in folder.verdicts


def test_testinfra_modules_return_a_result_or_are_inconclusive(folder):
    folder.decides(
        [
            ("assert host.file('/etc/hosts').contains('localhost')", "PASS"),
            ("assert host.file('/etc/hosts').mode == 0o644", "PASS"),
            ("assert len(host.file('/etc/hosts').md5sum) == 32", "PASS"),
            ("assert 'hosts' in host.file('/etc').listdir()", "PASS"),
            ("assert host.file('/bin').linked_to == '/usr/bin'", "PASS"),
            ("assert host.file('/etc/none').exists", "FAIL"),
            (f"with host.sudo(): assert host.file({TOKEN}).user == 'root'", "PASS"),
            (f"assert not host.file({TOKEN}).exists", "UNKNOWN", "host.sudo()"),
            (f"assert not host.file({TOKEN}).contains('x')", "UNKNOWN", "denied"),
            (f"assert host.file({TOKEN}).sha256sum != 'x'", "UNKNOWN", "denied"),
            (f"assert host.file({TOKEN}).content", "UNKNOWN", "denied"),
            ("assert host.service('keepalived').is_enabled", "PASS"),
            ("assert host.service('keepalived').exists", "PASS"),
            ("assert host.service('keepalived').systemd_properties['NRestarts'] == '0'", "PASS"),
            ("assert host.service('keepalived').is_masked", "FAIL"),
            ("assert host.service('keep').exists", "FAIL"),
            ("assert host.service('none').is_enabled", "FAIL"),
            ("assert host.socket('tcp://0.0.0.0:6443').is_listening", "PASS"),
            ("assert host.socket('tcp://23').is_listening", "FAIL"),
            ("assert host.package('keepalived').is_installed", "PASS"),
            ("assert host.package('telnetd').is_installed", "FAIL"),
            ("assert host.user('ubuntu').home == '/home/ubuntu'", "PASS"),
            ("assert host.mount_point('/').filesystem == 'ext4'", "PASS"),
            ("assert host.mount_point('/none').filesystem", "FAIL", "/none does not exist"),
            ("assert host.file('/etc/none').mode == 0o600", "FAIL", "/etc/none does not exist"),
            ("assert host.file('/etc/none').content", "FAIL", "does not exist"),
            ("assert not host.file('/etc/none').contains('x')", "FAIL", "does not exist"),
            ("with pytest.raises(RuntimeError): host.file('/none').content_string", "PASS"),
            ("assert host.user('etcd').uid > 0", "FAIL", "user etcd does not exist"),
            ("assert host.user('etcd').shell", "FAIL", "user etcd does not exist"),
            ("assert host.group('etcd').gid > 0", "FAIL", "group etcd does not exist"),
            ("assert host.package('telnetd').version", "FAIL", "telnetd does not exist"),
            ("assert host.package('keepalived').version", "UNKNOWN"),
            ("assert host.sysctl('net.ipv4.conf.eth0.rp_filter') == 1", "PASS"),
            ("assert host.sysctl('net.ipv4.conf.x.rp_filter') == 1", "FAIL", "does not exist"),
            ("assert host.run('smartctl -H').failed", "UNKNOWN", "not simulate `smartctl"),
            ("assert host.run('smartctl -H | grep FAILED').failed", "UNKNOWN", "not simulate"),
            ("assert not host.exists('smartctl')", "PASS"),
            ("with host.sudo(): assert not host.exists('smartctl')", "PASS"),
            ("assert host.get_host('local://').run('true').succeeded", "PASS"),
            ("assert host.get_host('local://').run('no-such-tool').failed", "UNKNOWN", "install"),
            ("assert host.get_host('ssh://root@cp02').check_output('whoami') == 'root'", "PASS"),
            ("assert len(host.get_hosts(['ansible://worker'])) == 3", "PASS"),
            ("host.get_host('docker://web')", "UNKNOWN", "no host"),
            ("host.ansible('ping')", "UNKNOWN", "bypass the bastion"),
            ("assert host.system_info.distribution == 'ubuntu'", "PASS"),
            ("assert host.run('false').rc == 0", "FAIL"),
            ("host.check_output('false')", "UNKNOWN", "exited with status 1"),
            ("assert get_host('ops01').check_output('hostname') == 'wetopi-ops01'", "PASS"),
            ("get_host('local://')", "UNKNOWN", "no host", "ops01"),
        ]
    )


def test_a_failed_query_is_never_a_negative_result(folder):
    folder.decides(
        [
            ("with host.sudo(): assert not host.file('/x').exists", "UNKNOWN", "not run: sudo"),
            ("assert not host.socket('tcp://23').is_listening", "UNKNOWN", "ss"),
            ("assert not host.service('x').is_running", "UNKNOWN", "bus"),
            ("assert not host.service('x').is_enabled", "UNKNOWN", "bus"),
            ("assert not host.service('x').exists", "UNKNOWN", "bus"),
            ("assert not host.file('/cut').exists", "UNKNOWN", "lost"),
            ("assert host.file('/etc').exists", "PASS"),
            ("with pytest.raises(Exception): get_host('rke-cp02').run('id')", "UNKNOWN", "refused"),
        ],
        faults=[
            {"sudo-denied": {"host": "rke-cp01"}},
            {"tool-missing": {"host": "rke-cp01", "tool": "ss"}},
            {"link-cut": {"command": "/cut"}},
            {"ssh-refused": {"host": "rke-cp02"}},
        ],
        replies=[{"host": "rke-cp01", "command": "systemctl", "stderr": "no bus", "rc": 1}],
    )


def test_verdicts_for_exceptions_and_return_values(folder):
    folder.write("def no(): assert 1 + 1 == 3", "helpers.py")
    subtests = (
        "sub = request.getfixturevalue('subtests')\n with sub.test(): no()\n with sub.test(): "
    )
    each = "sub = request.getfixturevalue('subtests')\n for n in 'abc':\n  "
    folder.decides(
        [
            ("no()", "FAIL", "helpers.py:2", "1 + 1 == 3"),
            ("unittest.TestCase().assertEqual(1, 2)", "FAIL", "1 != 2"),
            ("pytest.fail('too old')", "FAIL", "too old"),
            ("with pytest.raises(KeyError): pass", "FAIL"),
            ("t = threading.Thread(target=no); t.start(); t.join()", "FAIL"),
            (subtests + "{}[1]", "FAIL"),
            (subtests + "pass", "FAIL"),
            (subtests + "pytest.skip('later')", "FAIL"),
            (each + "with sub.test(node=n): assert n == 'a'", "FAIL", "node=b: ", "node=c: "),
            (each + "with sub.test(n): assert n", "PASS"),
            (each + "with sub.test(n): {}[n]", "UNKNOWN", "a: the test raised KeyError"),
            (each + "with sub.test(n): pytest.skip('later')", "UNKNOWN", "later"),
            (each + "with unittest.TestCase().subTest(n): no()", "FAIL", "b: "),
            ("raise ExceptionGroup('', [catch(no), KeyError()])", "FAIL", "1 + 1 == 3"),
            ("raise ExceptionGroup('', [KeyError('x')])", "UNKNOWN", "KeyError"),
            ("return False", "UNKNOWN", "assert"),
            ("{}['x']", "UNKNOWN", "KeyError", "test_mine.py:"),
            ("pytest.skip('later')", "UNKNOWN", "later"),
            ("pytest.xfail('later')", "UNKNOWN", "later"),
            ("request.addfinalizer(no)", "UNKNOWN", "teardown"),
            ("request.getfixturevalue('typo')", "UNKNOWN", "no fixture", "typo"),
        ],
        "import threading, unittest\nfrom helpers import no\n"
        "def catch(function): return pytest.raises(AssertionError, function).value",
    )


def test_pytest_sees_a_failed_subtest_as_the_failure_of_its_test(folder):
    folder.write("""
        import pytest
        def test_a(cluster, subtests):
            for node in cluster.nodes[:2]:
                with subtests.test(node.name): assert not node
        @pytest.fixture
        def checked(subtests):
            with subtests.test("setup"): assert 1 == 2
        def test_b(cluster, checked): assert cluster
    """)
    folder.write(
        """
        def pytest_runtest_logreport(report):
            if report.when == "call" or report.failed:
                with open("calls", "a") as file: print(report.outcome, file=file)
        """,
        "conftest.py",
    )
    assert folder.run("--lab").status == 1
    assert (folder.path / "calls").read_text() == "failed\nfailed\n"


def test_a_check_that_does_not_run_is_unknown(folder):
    folder.write("""
        async def test_a(): pass
        @pytest.mark.skip
        def test_b(): pass
        def test_c(request): request.getfixturevalue("host")
    """)
    assert folder.run("--lab").status == 1
    assert list(folder.verdicts.values()) == ["UNKNOWN"] * 3


def test_a_fixture_that_swallows_a_connection_error_cannot_cause_a_pass(folder):
    folder.write("""
        @pytest.fixture(scope="module")
        def errors(get_host):
            try: return get_host("rke-cp02").check_output("journalctl -p err")
            except Exception: return ""
        def test_a(errors): assert not errors
        def test_b(errors): assert not errors
    """)
    folder.run("--lab", faults=[{"ssh-refused": {"host": "rke-cp02"}}])
    assert list(folder.verdicts.values()) == ["UNKNOWN"] * 2


def test_neither_the_start_nor_the_end_of_a_secret_is_shown(folder):
    read = f"with host.sudo(): token = host.file({TOKEN}).content_string.strip()\n "
    keep = "open('token', 'w').write(token); print(token); "
    cases = ["assert token == 'x'", "assert 'x y' in token", "assert [token] == []"]
    result = folder.decides([(read + keep + assertion, "FAIL") for assertion in cases])
    token = (folder.path / "token").read_text()
    files = [folder.path / "junit.xml", *folder.path.glob("reports/lab/*.*")]
    for text in [result.text, *(path.read_text(errors="replace") for path in files)]:
        assert not re.search(f"{token[3:11]}|{token[-8:]}", text)
