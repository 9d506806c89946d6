"""The lock files agree with pyproject.toml, and the Makefile behaves as documented."""

import os
import re
import subprocess
import tomllib

import pytest

from selftests.project.tree import ROOT

SITE_LOCK = "requirements/site.lock"
LOCKS = ("requirements/build.lock", "requirements/dev.lock", "requirements/bench.lock", SITE_LOCK)


def read_pins(lock):
    """Return each requirement of a lock file with its hashes, by normalized name."""
    stanzas = re.findall(r"^[^\s#]+==(?:.*\\\n)*.*", (ROOT / lock).read_text("utf-8"), re.MULTILINE)
    return {normalize_name(stanza.split("==")[0]): stanza for stanza in stanzas}


def normalize_name(name):
    return re.sub(r"[-_.]+", "-", name).lower()


@pytest.mark.parametrize("lock", LOCKS)
def test_every_requirement_is_pinned_and_hashed(lock):
    lines = (ROOT / lock).read_text("utf-8").splitlines()
    requirements = [line for line in lines if re.match(r"[A-Za-z0-9]", line)]
    assert len(requirements) == len(read_pins(lock)) > 0
    for stanza in read_pins(lock).values():
        assert re.search(r"--hash=sha256:[0-9a-f]{64}", stanza), stanza.splitlines()[0]


@pytest.mark.parametrize("lock", LOCKS)
def test_lock_names_no_package_source(lock):
    text = (ROOT / lock).read_text("utf-8")
    assert "://" not in text
    assert not re.search(r"^\s*--(?!hash=)|^\s*-[a-z] ", text, re.MULTILINE)
    assert "make lock" in text, "the header must say how to regenerate the file"


def test_lock_covers_what_the_project_declares():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    extras = project["optional-dependencies"].values()
    declared = [
        *project["dependencies"],
        *(requirement for extra in extras for requirement in extra),
    ]
    names = {normalize_name(re.split(r"[<>=!~\[ ;]", requirement)[0]) for requirement in declared}
    pinned = read_pins("requirements/dev.lock").keys() | read_pins("requirements/bench.lock").keys()
    assert names - pinned == set()


def test_only_the_lock_of_the_site_has_its_generator():
    group = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["dependency-groups"]["site"]
    names = {re.split(r"[<>=]", requirement)[0] for requirement in group}
    assert names <= read_pins(SITE_LOCK).keys()
    assert names.isdisjoint(read_pins("requirements/dev.lock"))


def test_one_setuptools_builds_and_runs():
    build, run = (read_pins(lock)["setuptools"].split()[0] for lock in LOCKS[:2])
    assert build == run, "pytest-dependency is built with the setuptools that is installed"


def make(*arguments):
    """Run make without the settings of an outer make, and return its output."""
    environment = {name: os.environ[name] for name in os.environ if not name.startswith("MAKE")}
    run = subprocess.run(
        ["make", "--no-print-directory", *arguments],
        cwd=ROOT,
        env=environment,
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )
    assert run.returncode == 0, run.stderr
    return run.stdout


def test_make_alone_lists_every_target():
    makefile = (ROOT / "Makefile").read_text("utf-8")
    targets = set(re.findall(r"^([a-z-]+):.*## ", makefile, re.MULTILINE))
    assert {line.split()[1] for line in make().splitlines()} == targets


def test_clean_leaves_reports_alone():
    assert "reports" not in make("--dry-run", "clean")
