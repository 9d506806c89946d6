"""Configures Sphinx for `make site`, which builds the manual's Markdown files as they are.

The files must also work on a forge, so they contain nothing of Sphinx's. The navigation is
derived from the headings and links of docs/README.md, and a page that it lacks fails the build.

Sphinx with MyST parses CommonMark as a forge does, and its search works from a directory without a
server or a network. Zensical and MkDocs use Python-Markdown, which reads nested lists differently,
and Zensical's search from a directory loads a script from a CDN by default.
"""

import re
import tomllib
from pathlib import Path
from typing import Final

lazy from sphinx.application import Sphinx

_ROOT: Final = Path(__file__).resolve().parents[1]
_CONTENTS: Final = _ROOT / "docs/README.md"
_DEVELOPERS_GROUP: Final = "Development"
_RELATIVE_LINK: Final = re.compile(r"\[([^\]]*)\]\(([^:)#\s]+)(?:#[^)]*)?\)")

project = "rke2-acceptance"
release = tomllib.loads((_ROOT / "pyproject.toml").read_text("utf-8"))["project"]["version"]
extensions = ["myst_parser"]
root_doc = "README"
include_patterns = ["README.md", "CONTRIBUTING.md", "CHANGELOG.md", "docs/**.md"]
# Sphinx finds its files by walking through the whole checkout.
exclude_patterns = [".*", "build", "reports"]
myst_heading_anchors = 6
highlight_language = "none"
# A shortened example need not be valid in its language.
suppress_warnings = ["misc.highlighting_failure"]
# Otherwise, the two hyphens of an option would become a dash.
smartquotes = False

html_theme = "furo"
html_title = f"{project} {release}"
html_static_path = ["site.css"]
html_css_files = ["site.css"]
html_search_scorer = str(_ROOT / "docs/search_scorer.js")
html_copy_source = False
html_show_copyright = False
html_use_index = False


def list_linked_pages(directory: Path, text: str) -> list[Path]:
    """Return the pages to which a text in this directory links, in order."""
    paths = ((directory / target).resolve() for _, target in _RELATIVE_LINK.findall(text))
    return list(dict.fromkeys(path for path in paths if path.suffix == ".md"))


def list_subpages(page: Path) -> list[Path]:
    """Return the pages below its own directory to which a README.md links."""
    if page.name != "README.md":
        return []
    linked = list_linked_pages(page.parent, page.read_text("utf-8"))
    return [other for other in linked if other.is_relative_to(page.parent)]


def read_groups() -> dict[str, list[Path]]:
    """Return the pages under each heading of docs/README.md.

    The pages of a subdirectory follow its README.md in the same list. The theme would hide nested
    pages in a collapsed entry.
    """
    _, *sections = re.split(r"(?m)^## ", _CONTENTS.read_text("utf-8"))
    groups: dict[str, list[Path]] = {}
    for section in sections:
        caption, _, text = section.partition("\n")
        groups[caption] = []
        for page in list_linked_pages(_CONTENTS.parent, text):
            groups[caption] += [page, *list_subpages(page)]
    return groups


def format_toctree(pages: list[Path], caption: str = "") -> str:
    """Return the directive that adds the pages to the navigation."""
    options = [":hidden:", f":caption: {caption}"] if caption else [":hidden:"]
    names = [f"/{page.relative_to(_ROOT).as_posix()}" for page in pages]
    return "\n".join(["", "```{toctree}", *options, "", *names, "```", ""])


def prepare_page(_app: Sphinx, name: str, source: list[str]) -> None:
    """Add the navigation to the first page, and turn links to directories into plain text."""
    page = _ROOT / f"{name}.md"

    def unlink_directory(link: re.Match[str]) -> str:
        return link[1] if (page.parent / link[2]).is_dir() else link[0]

    text = _RELATIVE_LINK.sub(unlink_directory, source[0])
    if name == root_doc:
        text += format_toctree([_CONTENTS])
        text += "".join(format_toctree(pages, caption) for caption, pages in read_groups().items())
    source[0] = text


def exclude_from_search(app: Sphinx, name: str, _source: list[str]) -> None:
    """Keep a page for developers out of the search, where it would crowd out the users' pages."""
    if _ROOT / f"{name}.md" in read_groups()[_DEVELOPERS_GROUP]:
        app.env.metadata[name]["no-search"] = True


def setup(app: Sphinx) -> None:
    """Have Sphinx pass every page through `prepare_page` and `exclude_from_search`."""
    app.connect("source-read", prepare_page)
    app.connect("source-read", exclude_from_search)
