r"""Builds the sed script that lets only the wanted keys of RKE2's configuration leave a node.

config.yaml contains the cluster's token and other credentials. A filter that looks at single lines
cannot tell which key a line belongs to, because a YAML value can continue on any later line. The
script therefore reads a whole file (`sed -z`) and splits it into its top-level entries with a
grammar for a subset of YAML. If any text is left over, it prints nothing and exits with
`UNSUPPORTED_YAML_STATUS`. Nodes need nothing but GNU sed for this.

The script uses three control characters as markers. `\r` replaces each line break after which a
top-level key can start, and `\f` and `\v` enclose each entry that the grammar has recognized.
"""

from __future__ import annotations

from typing import Final

UNSUPPORTED_YAML_STATUS: Final = 3
"""The exit status for a file that the script cannot split into entries with certainty."""

# A single quote is written as \x27, so that the script needs no escaping in a shell command.
_NAME: Final = r"[-+.0-9A-Z_a-z]+"
_KEY: Final = rf'({_NAME}|"{_NAME}"|\x27{_NAME}\x27)'
_QUOTED: Final = r'("([^"\\]|\\.)*"|(\x27[^\x27]*\x27)+)'
_QUOTED_ON_ONE_LINE: Final = r'("([^"\\\n\r]|\\\S)*"|(\x27[^\x27\n\r]*\x27)+)'
_PLAIN: Final = r'([^-?:#&!|>"\x27{[ \n\r]|[-?:]\S)( *([^:# \n\r]|:\S)|#)*'
_COMMENT: Final = r"#[^\n\r]*"
_ANCHOR_OR_TAG: Final = r"[&!]\S*"

_FLOW_GAP: Final = rf"(\s|{_COMMENT}[\n\r])*"
_FLOW_TEXT: Final = r'[^]{}"\x27#[]'
_FLOW: Final = (
    rf"[{{[]({_FLOW_GAP}{_QUOTED})?"
    rf"({_FLOW_TEXT}|\s{_COMMENT}[\n\r]|(,|:\s){_FLOW_GAP}{_QUOTED})*[]}}]"
)
"""A list or a mapping in brackets, with no other one inside."""

_SPACE: Final = rf"[ \n]([ \n]|{_COMMENT}\n|{_ANCHOR_OR_TAG}[ \n])*"
_SINGLE_VALUE: Final = rf"{_SPACE}([|>][^\r]*|{_QUOTED}|{_FLOW}|{_PLAIN}([ \n]*\n *{_PLAIN})*)"
_ITEM_START: Final = rf"( +{_ANCHOR_OR_TAG})*( *({_COMMENT})?\n)+ *(-|(- +)?{_NAME}:)"
_QUOTED_ITEM: Final = rf"{_ITEM_START}{_SPACE}{_QUOTED}"
_OTHER_ITEM: Final = (
    rf"{_ITEM_START}({_SPACE}({_QUOTED_ON_ONE_LINE}|[|>]\S*|{_PLAIN}))?([ \n]*\n +{_PLAIN})*"
)
_ITEMS: Final = rf"({_QUOTED_ITEM})*({_OTHER_ITEM})*"
"""The items of an indented list or mapping.

Only indentation shows where an unquoted item ends, and a regular expression cannot compare that.
After such an item, a quote may be mere text, so it must be closed on its own line.
"""
_BLOCK_ENTRY: Final = rf"(\? +)?{_KEY}[ \n]*:({_SINGLE_VALUE}|{_ITEMS})([ \n]({_COMMENT})?)*\r"
_JSON_ENTRY: Final = (
    rf'[{{,]{_FLOW_GAP}{_KEY}\s*:\s*({_QUOTED}|{_FLOW}|[^]{{}}"\x27#,[]*){_FLOW_GAP}'
)

_REFUSE: Final = f"Q{UNSUPPORTED_YAML_STATUS}"
_SPLIT_INTO_ENTRIES: Final = (
    # Refuse the markers, and the Unicode line breaks that YAML accepts.
    rf"/[\f\v]|\xc2\x85|\xe2\x80\xa8|\xe2\x80\xa9/{_REFUSE}",
    r"s/\r\n?/\n/g",
    r"s/$/\n/",
    # Remove a byte order mark, and the comments and markers around the document.
    r"s/^(\xef\xbb\xbf)?( *([#%][^\n]*)?\n)*(---( +#[^\n]*)?\s( *(#[^\n]*)?\n)*)?/\n/",
    r"s/\n(\.\.\.|---)\s*$/\n/",
    # Move an indented document to the first column.
    r":a",
    r"/\n[^ \n#]/!s/\n /\n/g",
    r"ta",
    r"s/\n([^-: #\n]|[-:]\S)/\r\1/g",
    r"s/^\s*//",
    r"/./!d",
    r"s/$/\r/",
    rf"/^\{{/!s/{_BLOCK_ENTRY}/\f&\v/g",
    rf"/^\{{/s/{_JSON_ENTRY}/\f&\v/g",
    rf"/^(\f[^\v]*\v)+(,?\s*\}}\s*)?$|^\{{\s*\}}\s*$/!{_REFUSE}",
    r"s/[^\v]*$//",
)
_REMOVE_COMMENTS: Final = (
    # A comment may contain an old secret. Its sign stays, because it may be part of a value.
    r"s/(\W)#[^\n\r\v]*/\1#/g",
    r"s/\f[{,](#|\s)*([^:]*):/\f\2: /g",
)
_PRINT_SELECTED_ENTRIES: Final = (
    r"s/\f[^\v]*\v//g",
    # No setting is a mapping, so this is another key that was indented or enclosed by mistake.
    rf'/[\n\r{{,[][- ]*({_KEY} *:\s|"{_NAME}":)/{_REFUSE}',
    r"s/\r?\v|\r/\n/g",
)
_PRINT_SCALAR: Final = (
    r"s/^(\s|#[^\n\r]*|[&!|>]\S*\s)*//",
    r's/^"(([^"\\]|\\.)*)".*/\f\1/',
    r'/^\f/s/\\(["\\])/\1/g',
    r"s/^\x27(([^\x27]|\x27\x27)*)\x27.*/\v\1/",
    r"/^\v/s/\x27\x27/\x27/g",
    r"/^[\f\v]/!s/\s+#.*//",
    r"s/^[\f\v]//",
    r"s/\s*$/\n/",
)


def build_filter_for_keys(keys: str) -> str:
    """Return a quoted script for `sed -zE` that prints only the keys that match a pattern."""
    return _build_filter(rf"s/\f({_match_key(keys)})/\1/g")


def build_filter_for_other_keys(keys: str) -> str:
    """Return a quoted script for `sed -zE` that prints all keys except those that match."""
    return _build_filter(rf"s/\f{_match_key(keys)}[^\v]*\v//g", r"s/\f//g")


def build_filter_for_value(keys: str) -> str:
    """Return a quoted script for `sed -zE` that prints a file's last value of one of the keys.

    The value is printed as it is, so a secret must be reduced to its digest on the node.
    """
    select = (rf"s/.*\f([{{,]\s*)?{_match_key(keys)}([^\v]*)\v.*/\4/", r"/\v/d")
    return f"'{';'.join((*_SPLIT_INTO_ENTRIES, *select, *_PRINT_SCALAR))}'"


def _match_key(keys: str) -> str:
    """Return a pattern for the start of an entry, up to its colon, that has one of the keys."""
    return rf'(\? +)?["\x27]?({keys})\+?["\x27]?\s*:'


def _build_filter(*select_entries: str) -> str:
    """Return the whole script. Its commands select an entry by removing the marker before it."""
    commands = (*_SPLIT_INTO_ENTRIES, *_REMOVE_COMMENTS, *select_entries, *_PRINT_SELECTED_ENTRIES)
    return f"'{';'.join(commands)}'"
