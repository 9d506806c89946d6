"""Tests that the parser of keepalived.conf gives the same result for any formatting."""

import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.vip.keepalived_config import (
    ConfigStatement,
    list_include_patterns,
    parse_config_statements,
    parse_keepalived_config,
    tokenize_line,
)
from selftests.components.texts import conf

WORD = st.text(st.characters(codec="utf-8", exclude_characters="\n$~"), min_size=1, max_size=6)
KEYWORD = st.from_regex(r"[a-z][a-z_]{0,8}", fullmatch=True).filter(
    lambda word: not word.startswith("include")
)
TREES = st.recursive(
    st.builds(lambda key, rest: ConfigStatement((key, *rest)), KEYWORD, st.lists(WORD, max_size=3)),
    lambda inner: st.builds(
        lambda key, rest, body: ConfigStatement((key, *rest), tuple(body)),
        KEYWORD,
        st.lists(WORD, max_size=2),
        st.lists(inner, max_size=3),
    ),
    max_leaves=8,
)
GAP = st.sampled_from([" ", "\t", "  ", " \t "])
END = st.sampled_from(["\n", " \n", " # it's } {\n", ' ! "x\n', "\n\n# x\n", "\r\n"])


def render(draw, tree):
    """Return the statements as text with random spacing, quoting, comments and brace placement."""
    text = ""
    for item in tree:
        text += draw(GAP) + draw(GAP).join(quoted(draw, word) for word in item.tokens)
        if item.body is not None:
            text += draw(END | GAP) + "{" + draw(END | GAP)
            body = render(draw, item.body)
            text += body + "}"
        text += draw(END)
    return text


def quoted(draw, word):
    if re.fullmatch(r"[a-z0-9_./:-]+", word):
        return draw(st.sampled_from([word, f'"{word}"', f"'{word}'", f'{word[0]}"{word[1:]}"']))
    mark = draw(st.sampled_from(['"', "'"]))
    return mark + word.replace("\\", "\\\\").replace(mark, f"\\{mark}") + mark


@pytest.mark.thorough
@settings(max_examples=150, deadline=None)
@given(data=st.data(), tree=st.lists(TREES, max_size=4).map(tuple))
def test_a_text_of_any_style_gives_its_statements_back(data, tree):
    text = render(data.draw, tree)
    try:
        read = parse_config_statements("conf", {"conf": text}, {}, "host")
    except ParseError:
        pytest.fail(f"not understood: {text!r}")
    assert read == tree


@settings(max_examples=50, deadline=None)
@given(cuts=st.lists(st.integers(0, 60), max_size=4))
def test_splitting_at_any_line_into_included_files_changes_nothing(cuts):
    full_text = conf("rke-cp01")
    lines = full_text.split("\n")
    parts, start = [], 0
    for cut in [*sorted(set(cuts)), len(lines)]:
        parts.append("\n".join(lines[start:cut]))
        start = cut
    files = {f"part{number}": part for number, part in enumerate(parts)}
    files["conf"] = "".join(f"include part{number}\n" for number in range(len(parts)))
    matches = {("conf", pattern): (pattern,) for pattern in list_include_patterns(files["conf"])}
    read = parse_config_statements("conf", files, matches, "rke-cp01")
    assert read == parse_config_statements("conf", {"conf": full_text}, {}, "rke-cp01")


@pytest.mark.parametrize(
    ("line", "tokens"),
    [
        ("", []),
        ("# include x", []),
        ("a b # c", ["a", "b"]),
        ("a b! c", ["a", "b"]),
        ('a "b # c" d', ["a", "b # c", "d"]),
        ("a 'b \"c\" d'", ["a", 'b "c" d']),
        ('ab" c "d', ["ab c d"]),
        ("a{b}c", ["a", "{", "b", "}", "c"]),
        (r"a \"b\" \\", ["a", '"b"', "\\"]),
        ('a ""', ["a", ""]),
    ],
)
def test_tokenize_line(line, tokens):
    assert [word.text for word in tokenize_line(line)] == tokens


def test_quoted_brace_is_an_ordinary_token():
    assert parse_config_statements("c", {"c": 'a "{" b'}, {}, "h") == (
        ConfigStatement(("a", "{", "b")),
    )


@pytest.mark.parametrize("word", ["k7$2~xQ", "$B", "${B}", "$", "~x", "a$_PWDx"])
def test_a_dollar_sign_that_names_nothing_defined_is_an_ordinary_character(word):
    for line in (f"auth_pass {word} # $_PWD", f'auth_pass "{word}"'):
        assert [item.text for item in tokenize_line(line)] == ["auth_pass", word]


@pytest.mark.parametrize(
    "line",
    [
        'a "b',
        "a 'b",
        "a b\\",
        r"a \n",
        "~SEQ(1,2) x",
        "$A=1",
        " @h $A=1",
        "a ${_PWD}/b",
        "a $_HASH",
    ],
)
def test_unsupported_syntax_is_rejected(line):
    with pytest.raises(ParseError):
        tokenize_line(line)


@pytest.mark.parametrize(
    "line", ["include", "include a b", 'include ""', "include {", "@ a", "@^ a"]
)
def test_malformed_include_or_condition_is_rejected(line):
    with pytest.raises(ParseError):
        parse_config_statements("c", {"c": line}, {}, "h")


def test_defaults_are_keepaliveds_own():
    text = (
        "vrrp_script s {\nscript /x y\n}\nvrrp_instance v {\nvirtual_ipaddress {\n10.0.0.9\n}\n}\n"
    )
    config = parse_keepalived_config(parse_config_statements("c", {"c": text}, {}, "h"))
    (script,), (instance,) = config.scripts, config.instances
    assert (script.interval, script.fall, script.rise, script.weight) == (1.0, 1, 1, 0)
    assert script.path == "/x"
    assert instance.advert_int == 1.0
    assert [str(item) for item in instance.addresses] == ["10.0.0.9/32"]
    assert script.user == ""
    text += "global_defs {\nscript_user u\n}\n"
    assert (
        parse_keepalived_config(parse_config_statements("c", {"c": text}, {}, "h")).scripts[0].user
        == "u"
    )


def test_exponential_includes_are_rejected():
    files = {f"f{n}": f"include f{n + 1}\n" * 50 for n in range(7)} | {"f7": "\n"}
    matches = {(f"f{n}", f"f{n + 1}"): (f"f{n + 1}",) for n in range(7)}
    with pytest.raises(ParseError, match="more than"):
        parse_config_statements("f0", files, matches, "h")


def test_a_huge_file_is_refused():
    with pytest.raises(ParseError, match="too long"):
        list_include_patterns("\n" * 2_000_000)
