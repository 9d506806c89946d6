"""The site's navigation and search. Only `make site` needs Sphinx, which checks the links."""

import re
from collections import defaultdict
from types import SimpleNamespace

from docs import conf
from selftests.project.tree import ROOT

PATHS = [*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")]
PAGES = {path.relative_to(ROOT).as_posix(): path.read_text("utf-8") for path in PATHS}


def prepare(page, text):
    source = [text]
    conf.prepare_page(None, page.removesuffix(".md"), source)
    return source[0]


def test_the_navigation_has_each_page_once_and_none_below_another():
    prepared = {page: prepare(page, text) for page, text in PAGES.items()}

    listed = re.findall(r"(?m)^/(\S+\.md)$", prepared["README.md"])
    assert sorted(listed) == sorted(PAGES.keys() - {"README.md"})
    assert [page for page, text in prepared.items() if "{toctree}" in text] == ["README.md"]


def test_the_groups_are_in_the_order_of_the_readers_work():
    captions = re.findall(r"(?m)^:caption: (.+)", prepare("README.md", PAGES["README.md"]))

    assert captions == [
        "Start",
        "Bring up",
        "Operate",
        "Emergencies",
        "Extend",
        "Reference",
        "Development",
    ]


def test_only_the_pages_for_developers_are_outside_the_search():
    metadata = defaultdict(dict)
    app = SimpleNamespace(env=SimpleNamespace(metadata=metadata))

    for page, text in PAGES.items():
        conf.exclude_from_search(app, page.removesuffix(".md"), [text])

    excluded = {f"{name}.md" for name, fields in metadata.items() if "no-search" in fields}
    expected = {page for page in PAGES if page.startswith("docs/development/")}
    assert excluded == {*expected, "CONTRIBUTING.md"}


def test_only_a_link_to_a_directory_becomes_text():
    text = "[examples](examples), [a page](lab.md#top) and [nothing](missing)"

    assert prepare("docs/lab.md", text) == "examples, [a page](lab.md#top) and [nothing](missing)"
