"""Checks that apply to every HTML page, as it is open in a browser."""

import re
from pathlib import Path
from urllib.parse import unquote

_MARKUP = re.compile(r"</?(?:a|b|p|code|span|div|details|td)\b[^>]*>|&(?:\w+|#\d+);|`|\{[{%]")
# Commands and their output are quoted literally, so they may contain anything. The summary
# column is never displayed.
_PROSE = """(() => {
    const body = document.body.cloneNode(true);
    body.querySelectorAll('script, pre, code, .log, .col-summary').forEach(e => e.remove());
    return body.textContent;
})()"""


def list_visible_markup(tab):
    """Return the lines of the page's prose that show HTML, an entity or a backtick."""
    return [line for line in tab.evaluate(_PROSE).splitlines() if _MARKUP.search(line)]


def list_dead_links(tab, page):
    """Return the links that lead neither to exactly one element nor to an existing file."""
    ids = tab.evaluate("[...document.querySelectorAll('[id]')].map(element => element.id)")
    links = tab.evaluate(
        "[...document.querySelectorAll('a:not([download])')].map(a => a.getAttribute('href'))"
    )
    assert links

    def has_target(link):
        if link.startswith("#"):
            return ids.count(link[1:]) == 1
        return link.startswith("https://") or Path(page.parent, unquote(link)).is_file()

    return [link for link in links if not has_target(link)]
