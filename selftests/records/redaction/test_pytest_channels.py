"""A secret sent through any of pytest's output channels appears in none of the run's output."""

import base64
import re
import subprocess
import sys

import pytest

from rke2_acceptance.records.applylog.ledger import RESERVE_FILE
from selftests.secrets.planting import forms
from selftests.session.suite import environment

# The checks build each secret at run time, so that it is not in their source or its bytecode.
HELPERS = """
import logging, os, sys, unittest, warnings
import pytest
import pytest_html

LEARNED = os.environ["PLANTED_TOKEN"]

def secrets(channel):
    "Return a secret known by its name, one known by its shape, and one that was learned."
    value = LEARNED[:3] + channel + "Xk"
    return f"password={value} K10{'ab' * 32}::server:{value} and {LEARNED} {chr(27)}[2J end"
"""

CHECKS = """
@pytest.fixture
def broken_setup():
    raise RuntimeError(secrets("setup"))

@pytest.fixture
def broken_teardown():
    yield
    raise RuntimeError(secrets("teardown"))

@pytest.fixture
def asserting_setup():
    assert secrets("fixtureassert")[:-9] == "x"

def test_properties(kube, record_property, record_testsuite_property, record_xml_attribute):
    for record in (record_property, record_testsuite_property, record_xml_attribute):
        record("seen", secrets(record.__name__))
        record("password", LEARNED[:3] + "named")
    record_property(secrets("propertyname"), {"token": LEARNED[:3] + "nested"})
    record_property("harmless", 42)

def test_warning(kube):
    warnings.warn(secrets("warning"))

@pytest.mark.parametrize("dsn", [secrets("param1")[:22], secrets("param2")[:22], LEARNED])
def test_parameters(kube, dsn, tmp_path):
    assert not dsn

@pytest.mark.parametrize(("user", "password"), [("ada", LEARNED[:3] + end) for end in "ab"])
def test_parameter_names(kube, user, password):
    assert True

@pytest.mark.parametrize("number", [1, pytest.param(2, id=secrets("id"))], ids=[secrets("ids"), 2])
def test_ids(kube, number):
    assert True

@pytest.mark.parametrize(("bucket", "key"), [("backups", LEARNED[:3] + "TRlWHezwbH5XeIT42qON")])
def test_generated_parameter(kube, bucket, key):
    assert True

def test_print(kube, capsys):
    with capsys.disabled():
        print(secrets("uncaptured"))
    print("password:", LEARNED[:3] + "twowrites")
    print(secrets("stdout"))
    print(secrets("stderr"), file=sys.stderr)
    assert False

def test_logging(kube):
    logging.getLogger("mine").error("%s", secrets("logging"))
    try:
        raise ValueError(secrets("logged"))
    except ValueError:
        logging.exception("failed")

def test_skip(kube):
    pytest.skip(secrets("skip"))

@pytest.mark.skip(reason=secrets("skipmark"))
def test_skip_mark(kube):
    pass

def test_xfail(kube):
    pytest.xfail(secrets("xfail"))

def test_assertion(kube):
    local = secrets("assertion")
    assert local == "other"

def test_assertion_message(kube):
    assert False, secrets("message")

def test_exception(kube):
    error = KeyError(secrets("exception"))
    error.add_note(secrets("note"))
    raise error from OSError(secrets("cause"))

def test_setup(kube, broken_setup):
    pass

def test_teardown(kube, broken_teardown):
    pass

def test_assertion_in_a_fixture(kube, asserting_setup):
    pass

def test_subtests(kube, subtests):
    with subtests.test(msg=secrets("subtest"), value=secrets("subtestvalue")):
        pytest.fail(secrets("subtestfailure"))

def test_html_extras(kube, extras):
    extras.append(pytest_html.extras.text(secrets("extratext"), name=secrets("extraname")))
    extras.append(pytest_html.extras.json({"seen": secrets("extrajson")}))

def test_unraisable(kube):
    class Broken:
        def __del__(self):
            raise OSError(secrets("unraisable"))
    Broken()

def test_docstring(kube):
    assert True

test_docstring.__doc__ = secrets("docstring")

def test_exit(kube):
    pytest.exit(secrets("exit"))
"""

FILES = {
    "test_checks.py": CHECKS,
    "test_broken.py": "print(secrets('import'))\nraise ValueError(secrets('collection'))",
    "test_asserting.py": "assert 'x' + LEARNED * 20 == 'y'",
    "test_skipped.py": "pytest.skip(secrets('moduleskip'), allow_module_level=True)",
}
LEARNED = "Zq7learned-from-the-Environment-0123456789"
EVERYTHING = (
    *("-vv", "-rA", "--showlocals", "--log-cli-level=INFO", "--log-file=pytest.log"),
    *("--color=yes", "-s", "--debug=debug.log"),
)


def leftovers(folder):
    """Yield the name and content of each file that the run wrote, and of what pages embed."""
    for path in folder.rglob("*"):
        # The log's reserve consists of random bytes, which sometimes spell a short marker.
        if path.is_file() and ".lab" not in path.parts and path.name != RESERVE_FILE:
            content = path.read_bytes()
            embedded = re.findall(rb"base64,([A-Za-z0-9+/]+=*)", content)
            yield str(path), b"\n".join([content, *map(base64.b64decode, embedded)])
        yield f"the name {path}", path.name.encode()


@pytest.mark.thorough
@pytest.mark.parametrize("options", [("-rA",), EVERYTHING], ids=["plain", "all"])
def test_no_channel_of_pytest_leaks_a_secret(tmp_path, options):
    for name, source in FILES.items():
        (tmp_path / name).write_text(HELPERS + source)
    (tmp_path / "tmp").mkdir()
    junit = ("--junitxml=junit.xml", "-o", "junit_family=legacy", "-o", "junit_logging=all")
    common = ("--lab", "--continue-on-collection-errors", "-p", "no:hypothesispytest", *junit)
    variables = {"PLANTED_TOKEN": LEARNED, "TMPDIR": str(tmp_path / "tmp")}
    result = subprocess.run(
        [sys.executable, "-m", "pytest", *common, *options],
        cwd=tmp_path,
        env=environment(**variables),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=240,
        check=False,
    )
    console = result.stdout + result.stderr
    texts = {"the console": console, **dict(leftovers(tmp_path))}
    # The trace of `--debug` prints a parameter's value apart from its name; the manual says so.
    trace = str(tmp_path / "debug.log")
    texts[trace] = re.sub(rb"Zq7[ab]\b|(?<=val: )Zq7TRl", b"", texts.get(trace, b""))

    pattern = b"|".join(map(re.escape, [b"Zq7", b"0123456789'", b"\x1b[2J", *forms(LEARNED)]))
    leaks = [
        (name, text[max(0, match.start() - 60) : match.end() + 20])
        for name, text in texts.items()
        for match in re.finditer(pattern, text)
    ]
    assert not leaks, "\n".join(map(str, leaks))
    assert b"INTERNALERROR" not in console
    # Every channel was used, and every kind of file was searched.
    written = (tmp_path / "junit.xml").read_text()
    for test in re.findall(r"def (test_\w+)", CHECKS)[:-1]:
        assert f'name="{test}' in written, console.decode()
    assert written.count('name="test_parameters[') == 3
    assert '<property name="harmless" value="42"' in written
    for ending in ("apply-log.jsonl", "apply-log.html", "lastfailed", "nodeids", "junit.xml"):
        assert any(b"[redacted]" in text for name, text in texts.items() if name.endswith(ending))
