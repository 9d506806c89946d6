"""Every page and section of the manual that the product names exists."""

import ast
import re

import pytest

from selftests.project.tree import ROOT, parsed, text_files

PRODUCT_DIRECTORIES = (
    "rke2_acceptance",
    "tests",
    "fixtures",
    "first_contact",
    "inventories",
    "docs/examples",
    "docs/alerts",
)
PAGES_OF_OTHER_REPOSITORIES = {
    "ADR-0004-rke2-api-endpoint.md",
    "ADR-0005-cilium-first-addon.md",
    "VALIDATION.md",
    "docs/decisions/ADR-0004-rke2-api-endpoint.md",
    "docs/decisions/ADR-0005-cilium-first-addon.md",
    "docs/gitops.md",
}
"""Files in the checkouts of the runbook's site."""
REFERENCE = re.compile(
    r"""
    (?: "(?P<title_before>[^"]+)" \s (?:in|of) \s (?:the \s manual's \s)? )?
    (?<![\w:/.-])  # A known cause cites its source as `owner/repository:path`.
    (?P<page>[\w/-]+\.md) \b
    (?: \#(?P<anchor>[\w-]+) | , \s "(?P<title_after>[^"]+)" )?
    """,
    re.VERBOSE,
)


def list_texts(path):
    """Return the text of a file, or for Python its strings, whose adjacent parts are joined."""
    text = path.read_text("utf-8")
    if ".md" not in text:
        return []
    if path.suffix != ".py":
        return [text]
    constants = (node.value for node in ast.walk(parsed(path)) if isinstance(node, ast.Constant))
    return [value for value in constants if isinstance(value, str)]


def find_references(text):
    """Return the text's references to the manual, which may continue on the next line."""
    matches = REFERENCE.finditer(" ".join(text.split()))
    return [match for match in matches if match["page"] not in PAGES_OF_OTHER_REPOSITORIES]


def exists(reference):
    """Return whether the page exists, and has the section if the reference names one."""
    candidates = (ROOT / reference["page"], ROOT / "docs" / reference["page"])
    page = next((path for path in candidates if path.is_file()), None)
    if page is None:
        return False
    prose = re.sub(r"(?ms)^```.*?^```$", "", page.read_text("utf-8"))
    headings = re.findall(r"(?m)^#+ (.+)", prose)
    if reference["anchor"]:
        anchors = [re.sub(r"[^\w -]", "", text.lower()).replace(" ", "-") for text in headings]
        return reference["anchor"] in anchors
    title = reference["title_before"] or reference["title_after"]
    return title is None or title in headings


def test_every_page_and_section_that_the_product_names_exists():
    directories = tuple(f"{ROOT / name}/" for name in PRODUCT_DIRECTORIES)
    references = [
        (path.relative_to(ROOT).as_posix(), reference)
        for path in text_files()
        if str(path).startswith(directories)
        for text in list_texts(path)
        for reference in find_references(text)
    ]

    assert any(reference["title_before"] for _, reference in references)
    missing = {f"{path}: {reference[0]}" for path, reference in references if not exists(reference)}
    assert missing == set()


@pytest.mark.parametrize(
    "template",
    [
        'see "{title}" in docs/{page}.',
        'it is under "{title}"\n    in the manual\'s {page}',
        '(docs/{page}, "{title}")',
        "docs/{page}#{anchor}",
    ],
)
def test_a_missing_page_or_section_is_noticed(template):
    def is_valid(page, title):
        text = template.format(page=page, title=title, anchor=title.lower().replace(" ", "-"))
        (reference,) = find_references(text)
        return exists(reference)

    assert is_valid("concepts.md", "Exit statuses")
    assert not is_valid("concepts.md", "Exit codes")
    assert not is_valid("missing.md", "Exit statuses")
