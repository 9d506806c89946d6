"""The manual's transcripts are what the lab prints today, and their guides stay short."""

import difflib
import re
from pathlib import Path

import pytest

from docs.scripts import transcripts
from docs.scripts.transcripts import Settings, TranscriptError
from selftests.project.tree import ROOT

PAGES = transcripts.list_pages()
MAX_WORDS_OF_PROSE = 900
MEASURED_OUTAGE = r"no API outage observed|API unavailable.{1,40}?, allowed [\d.]+ s"


def get_id(page):
    return str(page.relative_to(ROOT))


def build_page(body, settings=""):
    return f"Before.\n\n<!-- transcript {settings} -->\n```console\n{body}```\n\nAfter.\n"


def list_stable_words(page):
    """Return the words of a page that do not depend on the machine or its load.

    A longer time or path can move a line break, and a busy machine can miss a sample of the API.
    """
    return re.sub(MEASURED_OUTAGE, "…", " ".join(page.split())).split()


@pytest.mark.thorough
@pytest.mark.extended
def test_the_transcripts_are_up_to_date():
    """Every page is rendered first, so that one outdated page does not hide the others."""
    changes = []
    for page in PAGES:
        text = page.read_text("utf-8")
        stored = list_stable_words(text)
        current = list_stable_words(transcripts.render(text))
        changes.extend(difflib.unified_diff(stored, current, get_id(page), "the lab", lineterm=""))
    assert not changes, "run `make docs`:\n" + "\n".join(changes)


@pytest.mark.parametrize("outage", ["unavailable 1.2 s", "unavailable twice,\n  at most 1.2 s"])
def test_an_allowed_outage_does_not_outdate_a_transcript(outage):
    expected = list_stable_words("PASS C.6 stopped: no API outage observed")
    assert list_stable_words(f"PASS C.6 stopped: API {outage}, allowed 12 s") == expected
    assert list_stable_words(f"FAIL C.6 stopped: API {outage}, allowed 12 s") != expected


@pytest.mark.parametrize("page", [page for page in PAGES if page.parent != ROOT], ids=get_id)
def test_a_guide_is_short(page):
    """A guide ends with its last transcript. The page may go on to answer further questions."""
    guide, _, _ = page.read_text("utf-8").rpartition("<!-- transcript")
    prose = re.sub(r"(?ms)^```.*?^```$|<!--.*?-->", "", guide)
    words = [word for word in prose.split() if re.search(r"\w", word)]
    assert len(words) <= MAX_WORDS_OF_PROSE, "move exceptions and limits behind the guide"


def test_the_guide_to_own_runbooks_quotes_the_example():
    page = (ROOT / "docs" / "own-runbook.md").read_text("utf-8")
    example = (ROOT / "docs" / "examples" / "own_runbook.py").read_text("utf-8")
    gate, drill = re.findall(r"(?s)```python\n(.*?)```", page)
    assert gate in example
    assert drill in example


def test_the_output_is_replaced_and_the_commands_share_a_directory():
    page = build_page("$ echo new > file\n$ cat \\\n    file\nold\n")
    assert transcripts.render(page) == page.replace("old", "new")


def test_a_command_must_exit_as_the_page_says():
    page = build_page("$ false   # exits 1\n")
    assert transcripts.render(page) == page
    with pytest.raises(TranscriptError, match="exited 1, expected 0"):
        transcripts.render(build_page("$ false\n"))
    with pytest.raises(TranscriptError, match="exited 0, expected 1"):
        transcripts.render(build_page("$ true   # exits 1\n"))


def test_a_command_is_repeated_until_its_output_matches():
    command = "$ echo >> count; grep -c '' count\n"
    page = build_page(command, "until=3")
    assert transcripts.render(page) == build_page(f"{command}1\n2\n3\n", "until=3")
    with pytest.raises(TranscriptError, match="never printed"):
        transcripts.render(build_page(command, "until=done"))


def test_the_callers_inventory_does_not_reach_a_command(monkeypatch):
    monkeypatch.setenv("RKE2_INVENTORY", "production.yaml")
    command = "$ echo ${RKE2_INVENTORY:-none}\n"
    assert transcripts.render(build_page(command)) == build_page(f"{command}none\n")


@pytest.mark.parametrize("settings", [Settings(keep="^(one|four)"), Settings(omit="^t")])
def test_each_cut_is_visible_and_a_wrapped_line_stays_whole(settings):
    output = "one\n            goes on\ntwo\n            goes on\n\nthree\nfour\n"
    assert transcripts.shorten(output, settings) == "one\n            goes on\n  …\nfour\n"


@pytest.mark.parametrize("settings", [Settings(keep="gone"), Settings(omit="gone")])
def test_a_pattern_that_matches_nothing_is_an_error(settings):
    with pytest.raises(TranscriptError, match="no line matches"):
        transcripts.shorten("one\n", settings)


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        ("operator root@laptop", "operator ada@workstation"),
        ("pytest --lab --reports=/tmp/run/reports", "pytest --lab"),
        ("bash /tmp/run/reports/guard-059df5bc.sh", "bash reports/guard-….sh"),
        ("reports/lab/20261230T071703Z-health.html", "reports/lab/…-health.html"),
        ("roll 20261230-0716-5b464f, restore 261230-6ada", "roll …, restore …"),
        ("at 2026-12-30 07:14:06Z, until 07:59Z", "at …, until …"),
        ("8 gates PASS in 38 s, allowed 12 s", "8 gates PASS in … s, allowed 12 s"),
        ("v1.36.4+rke2r1 on 10.72.0.20:6443", "v1.36.4+rke2r1 on 10.72.0.20:6443"),
    ],
)
def test_only_what_varies_is_normalized(output, expected):
    assert transcripts.normalize(output, Path("/tmp/run")) == expected
