"""What a user's test does at run time decides whether its outcome counts."""

import sys

import pytest

from rke2_acceptance.session.checks.assertion_tracing import AssertionTracer
from rke2_acceptance.session.checks.testinfra_usage import _find_denial

HEAD = """
import copy, inspect, subprocess, unittest
from concurrent.futures import ThreadPoolExecutor
TOKEN = '/var/lib/rancher/rke2/server/token'
READ = 'cat /etc/rancher/rke2/rke2.yaml'

def must_fail(result):
    assert result.failed
    return result

def read(host):
    return host.run(READ).stdout

def is_up(host):
    return host.service('rke2-server').is_running
"""
DENIED = ("UNKNOWN", 'the error "permission denied"')
EMPTY = ("UNKNOWN", "only the empty output")
IGNORED = ("UNKNOWN", "exited with status", "reached no assertion")
# Each mistake is followed by the nearest tests that are sound.
CASES = [
    ("assert 'zzz' not in host.run(READ).stdout", *DENIED),
    ("assert 'server' in host.run(READ).stdout", *DENIED),
    ("assert not host.run_test(READ).stdout", *DENIED),
    ("assert not host.run_expect([0, 1], READ).stdout", *DENIED),
    ("assert not host.check_output(READ + ' | sort')", *DENIED),
    ("result = host.run(READ); print(result); assert not result.stdout, result.stderr", *DENIED),
    ("assert not ThreadPoolExecutor().submit(host.run, READ).result().stdout", *DENIED),
    ("if not host.run(READ).stdout: pytest.skip('nothing to check')", *DENIED),
    ("assert not host.run('echo Error \\\\(Forbidden\\\\) >&2; false').stdout", "UNKNOWN"),
    ("assert host.check_output(READ + ' | wc -l') == '0'", *DENIED),
    ("host.check_output(f'test -z \"$({READ})\"')", *DENIED),
    ("assert host.run('false').failed and not host.run(READ).stdout", *DENIED),
    ("assert host.run(READ).failed and not host.run(READ).stdout", "PASS"),
    ("host.check_output(READ + '; test $? -ne 0')", "PASS"),
    ("assert host.run(READ).stdout or host.run('sudo sh -c %s', READ).stdout", "PASS"),
    ("assert host.run(READ).failed", "PASS"),
    ("assert 'client-key-data' not in str(host.run(READ))", *DENIED),
    ("assert copy.copy(host.run(READ)).failed", "PASS"),
    ("assert host.run(READ).succeeded", "FAIL"),
    ("assert 'denied' in host.run(READ).stderr", "PASS"),
    ("assert 'denied' in host.run(READ + ' 2>&1').stdout", "PASS"),
    ("host.run_expect([1], READ)", "PASS"),
    ("assert not must_fail(host.run(READ)).stdout", "PASS"),
    ("assert host.run('echo partial; ' + READ).stdout", *DENIED),
    ("assert host.run('echo partial; ' + READ + ' 2>&1').stdout", "PASS"),
    ("assert host.run(READ).stdout or host.run('sudo -n ' + READ).stdout", "PASS"),
    ("if not host.run(READ).stdout:\n  with host.sudo(): assert host.run(READ).stdout", "PASS"),
    ("assert not host.run('echo Could not chdir to /a: Permission denied >&2').stdout", "PASS"),
    ("host.run('test -f /etc/licence')", *IGNORED),
    ("host.run('cat /etc/licence')", *IGNORED),
    ("for line in host.run('cat /etc/licence').stdout.split():\n  assert line", *EMPTY),
    ("print(host.run('echo broken >&2; cat /etc/licence').stdout)", *EMPTY, '"broken"'),
    ("assert not host.run_test('cat /etc/licence').stdout_bytes", *EMPTY),
    ("assert not host.check_output('cat /etc/licence | sort')", *EMPTY),
    ("assert host.check_output('cat /etc/licence | wc -l') == '0'", *EMPTY),
    ("if not host.run('cat /etc/licence').stdout: pytest.skip('nothing to check')", *EMPTY),
    ("assert host.run('cat /etc/licence').stdout", "FAIL"),
    ("assert not host.run('cat /etc/licence 2>/dev/null').stdout", "PASS"),
    ("result = host.run('cat /etc/licence'); assert result.rc and not result.stdout", "PASS"),
    ("host.run_expect([0, 1], 'cat /etc/licence')", "PASS"),
    ("host.check_output('cat /etc/licence || true')", "PASS"),
    ("assert not host.check_output('echo DONE >&2; true | sort')", "PASS"),
    (
        "while not host.run('cat /tmp/late').stdout:\n  host.check_output('echo a > /tmp/late')",
        "PASS",
    ),
    ("print(host.run('echo No resources found in a namespace. >&2; false').stdout)", "PASS"),
    ("assert not host.run('echo Warning: v1 is deprecated >&2; false').stdout", "PASS"),
    ("assert not host.run('echo Found 6 pods, using pod/a >&2; false').stdout", "PASS"),
    ("assert not host.run('echo Defaulted container a out of a, b >&2; false').stdout", "PASS"),
    ("assert not host.run('echo command terminated with exit code 1 >&2; false').stdout", "PASS"),
    (
        "assert not host.run('echo \"0 0 0 0 0 0curl: (6) No host\" >&2; false').stdout",
        "UNKNOWN",
        "curl: (6)",
    ),
    ("text = read(host)\n assert is_up(host), text", *DENIED),
    ("text = host.run(READ + ' 2>&1').stdout\n assert is_up(host), text", "PASS"),
    ("text = host.run(READ + ' 2>&1').stdout\n assert not is_up(host), text", "FAIL"),
    ("host.run(READ)\n host.check_output('true')", *DENIED),
    ("text = read(host) or host.run('echo a').stdout\n assert text", *DENIED),
    ("text = read(host) or READ\n assert 'zzz' not in text\n assert is_up(host)", *DENIED),
    ("assert is_up(host)\n text = read(host) or READ\n assert 'zzz' not in text", *DENIED),
    ("text = read(host)\n words = text.split()\n assert is_up(host)\n assert not words", *DENIED),
    ("is_up(host)\n result = host.run(READ)\n assert 'zzz' not in result.stdout", *DENIED),
    ("for word in read(host).split():\n  assert word\n assert is_up(host)", *DENIED),
    ("is_up(host)\n if not read(host): pytest.skip('nothing to check')", *DENIED),
    ("if is_up(host) and 'zzz' in read(host): pytest.fail('found')", *DENIED),
    ("host.run('test -f /etc/hosts')", "PASS"),
    ("for line in host.run('grep zzz /etc/hosts').stdout.split():\n  assert not line", "PASS"),
    ("if host.run('false').succeeded:\n  assert False", "PASS"),
    ("if host.file('/etc/licence').exists or host.exists('telnet'):\n  assert False", "PASS"),
    ("host.run('false'); assert host.file('/etc/hosts').exists", "PASS"),
    ("host.run('false'); host.check_output('true')", "PASS"),
    ("host.run('false'); subprocess.run(['true'], check=True)", "PASS"),
    ("host.run('false'); unittest.TestCase().assertEqual(1, 1)", "PASS"),
    ("host.run('false')\n with pytest.raises(KeyError): {}['a']", "PASS"),
    ("if host.run('grep zzz /etc/hosts').stdout: pytest.fail('it exists')", "PASS"),
    ("if host.run('grep zzz /etc/hosts').stdout:\n  raise AssertionError", "PASS"),
    (
        "host.run('false'); ThreadPoolExecutor().submit(must_fail, host.run('false')).result()",
        "PASS",
    ),
    ("assert host.file('/etc/licence')", "UNKNOWN", "`.exists` is false"),
    ("assert not host.file('/etc/licence')", "UNKNOWN", "`.exists` is false"),
    ("assert host.file('/etc/licence')\n assert host.file('/etc/hosts').exists", "UNKNOWN"),
    ("assert host.run_test('false')", "UNKNOWN", "`.succeeded` is false"),
    ("assert host.file(TOKEN)", "UNKNOWN", "could not be read"),
    ("assert not host.file('/etc/hosts')", "FAIL"),
    ("with host.sudo(): assert host.file(TOKEN)", "PASS"),
    ("file = host.file(TOKEN); assert file\n with host.sudo(): assert file.exists", "PASS"),
    ("assert host.service('ufw')\n assert not host.service('ufw').is_running", "PASS"),
    ("assert host.run_expect([0, 1], 'false')", "PASS"),
    ("assert inspect.ismethod(host.run) and host.run.__self__ is host", "PASS"),
    ("pass", "UNKNOWN", "has no body"),
]


@pytest.mark.thorough
def test_mistakes_are_unknown_and_the_nearest_sound_tests_pass(folder):
    assert folder.decides(CASES, HEAD).status == 1


@pytest.mark.parametrize(
    "error",
    [
        "Authorization failed.",
        "su: Authentication failure",
        "must be privileged to use -u",
        "Error: This command has to be run with superuser privileges",
        "Root privileges are required to run this command.",
        "server must run as root",
        "passwd: You may not view or modify password information for root.",
        "An error occurred (AccessDenied) when calling the ListObjectsV2 operation",
        "sshd: no hostkeys available -- exiting.",
        "Warning: some journal files were not opened due to insufficient permissions.",
        "curl: (22) The requested URL returned error: 403",
    ],
)
def test_a_denial_is_recognized_in_the_words_of_common_programs(error):
    assert _find_denial(error.encode())


FIXTURES = """
import functools
pytestmark = pytest.mark.nodes("rke-cp01")
READ = "cat /etc/rancher/rke2/rke2.yaml"

@pytest.fixture(scope="module")
def verified(host): assert host.file("/etc/hosts").exists

@pytest.fixture
def verified_later(host):
    yield
    assert host.file("/etc/hosts").exists

@pytest.fixture
def never_verified():
    for item in []:
        assert item

@pytest.fixture(scope="module")
def text(host): return host.run(READ).stdout

@pytest.fixture(scope="module")
def results(host): return [host.run(READ), host.run("echo a")]

@pytest.fixture
def words(text): return text.split()

@pytest.fixture
def later():
    functions = []
    yield functions.append
    for function in functions:
        assert function()

@pytest.fixture
def cleanup(host):
    yield
    host.run(READ)

@functools.cache
def read_once(host): return host.run(READ)

def test_unknown_helper(host): assert not read_once(host).stdout
def test_unknown_cached_helper(host): assert not read_once(host).stdout
def test_cached_helper(host): assert read_once(host).failed
def test_unknown_late_denial(host, later): later(lambda: not host.run(READ).stdout)
def test_unknown_late_object(host, later): later(lambda: host.file("/etc/licence"))
def test_unknown_before_cleanup(host, cleanup): assert not host.run(READ).stdout
def test_late_status(host, later): result = host.run(READ); later(lambda: result.failed)
def test_denied_cleanup(cleanup): assert READ
def test_first(verified): pass
def test_cached(verified): pass
def test_teardown(verified_later): pass
def test_dynamic(host, request): host.run("false"); request.getfixturevalue("verified")
def test_status(results): assert results[0].failed
def test_other_result(results): assert results[1].stdout
def test_loop(never_verified): print()
def test_unknown_output(results): assert "zzz" not in results[0].stdout
def test_unknown_first(text): assert "zzz" not in text
def test_unknown_cached(text): assert "zzz" not in text
def test_unknown_context(host, text): assert host.file("/etc/hosts").exists, text
def test_unknown_beside(host, text): assert host.file("/etc/hosts").exists and not text
def test_unknown_derived(host, words): assert host.file("/etc/hosts").exists and not words
def test_unknown_derived_context(host, words): assert host.file("/etc/hosts").exists, words
def test_unknown_late_answer(text, verified_later): assert text or READ
def test_unknown_mistyped(host): assert "zzz" not in host.run("cat /etc/host").stdout
def test_unknown_key(host): assert not host.run("echo blue horse >&2; cat /etc/tls.key").stdout
def test_no_match(host): assert not host.run("grep zzz /etc/hosts").stdout
def test_unknown_empty(never_verified): pass

class TestSetup:
    def setup_method(self): assert READ
    def test_setup(self): pass

class TestAttribute:
    @pytest.fixture(autouse=True)
    def load(self, host): self.text = host.run(READ).stdout
    def test_unknown_attribute(self, host): assert host.run("echo a").stdout and not self.text
"""


@pytest.mark.thorough
def test_what_a_fixture_does_counts_for_each_of_its_tests(folder):
    folder.write(FIXTURES)
    output = " ".join(folder.run("--lab").screen.split())
    assert len(folder.verdicts) == FIXTURES.count("def test_")
    for name, verdict in folder.verdicts.items():
        assert verdict == ("UNKNOWN" if "unknown" in name else "PASS"), folder.outcomes[name]
    assert "test_loop: the test reached no assertion" in output
    assert "test_status: the command at" in output
    assert 'which failed with "cat: /etc/host: No such file or directory"' in str(folder.outcomes)
    assert "blue horse" not in output + str(folder.outcomes)
    assert output.count("reached no assertion") == 1


def verify_all(items):
    for item in items:
        assert item


def test_the_trace_function_of_a_debugger_stays_installed():
    def debugger(*_):
        return None

    previous = sys.gettrace()
    tracer = AssertionTracer(__name__)
    sys.settrace(debugger)
    try:
        with tracer.trace():
            verify_all([1])
        installed = sys.gettrace()
    finally:
        sys.settrace(previous)
    assert installed is debugger
    assert tracer.has_asserted
    assert sys.getprofile() is None
