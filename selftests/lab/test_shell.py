"""Tests that the lab's shell runs the runbook's one-liners as bash does."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.lab.shell.parser import UnsupportedSyntaxError, parse_shell_script
from selftests.lab.world import ask, world_at

WORLD = world_at("c")

# The right-hand sides are what bash 5.2 prints for these lines.
BASH_OUTPUTS = {
    "echo a  b": "a b\n",
    "echo 'a  b' \"c  d\" e\\ f": "a  b c  d e f\n",
    "x='1 2'; echo $x \"$x\"; echo '$x'": "1 2 1 2\n$x\n",
    'x="a   b"; echo $x; echo "$x"': "a b\na   b\n",
    "echo ${nothing:-fallback} ${HOME}": "fallback /home/ubuntu\n",
    "echo $(echo inner; echo two)x": "inner twox\n",
    "echo `echo old`": "old\n",
    "true && echo yes || echo no": "yes\n",
    "false && echo yes || echo no": "no\n",
    "false; echo $?": "1\n",
    "! false; echo $?": "0\n",
    "(exit 3); echo $?": "3\n",
    "x=1; (x=2; echo $x); echo $x": "2\n1\n",
    "{ echo a; echo b; } | wc -l": "2\n",
    "printf '%s-%s\\n' a b c d": "a-b\nc-d\n",
    "echo a >/dev/null; echo b": "b\n",
    "echo oops >&2 2>/dev/null; ls /nowhere 2>/dev/null; echo $?": "2\n",
    "ls /nowhere 2>&1 | wc -l": "1\n",
    "echo one > /tmp/f; echo two >> /tmp/f; cat < /tmp/f": "one\ntwo\n",
    "for w in a 'b c' d; do echo \"<$w>\"; done": "<a>\n<b c>\n<d>\n",
    "if [ -f /etc/passwd ]; then echo file; else echo none; fi": "file\n",
    "if false; then echo a; elif true; then echo b; fi": "b\n",
    'i=; while [ "$i" != xxx ]; do i=x$i; done; echo $i': "xxx\n",
    "bash -c 'echo $0 $1 $#' name one two": "name one 2\n",
    "sh -c 'exit 7'; echo $?": "7\n",
    "set -o pipefail; false | true; echo $?": "1\n",
    "set -e; false; echo never": "",
    "cat <<< 'here string'": "here string\n",
    "echo a # comment": "a\n",
    "echo a#b": "a#b\n",
    "A=1 env | grep ^A=": "A=1\n",
    "echo /etc/host*": "/etc/hostname /etc/hosts\n",
    "echo /nowhere/*": "/nowhere/*\n",
    "echo '*' \"*\"": "* *\n",
    "cd /etc && pwd": "/etc\n",
    "x=$(false); echo $?": "1\n",
    "x=1; echo $?": "0\n",
    "echo ~ ~/x '~'": "/home/ubuntu /home/ubuntu/x ~\n",
    "echo a |\n  cat": "a\n",
    "echo a \\\n  b": "a b\n",
    'echo "a\\"b\\$c\\d"': 'a"b$c\\d\n',
    "timeout 0.05 sleep 5; echo $?": "124\n",
    "echo b a | tr ' ' '\\n' | sort": "a\nb\n",
    "printf 'a b\\nc\\n' | xargs -I{} echo '<{}>'": "<a b>\n<c>\n",
    "printf 'a b\\0c' | xargs -0 -n1 echo": "a b\nc\n",
    "read -r a b <<< ' x  y z '; echo \"$a|$b\"": "x|y z\n",
    "IFS=: read a b c <<< x::z; read d e <<< 'p:q r'; echo $a,$b,$c,$d": "x,,z,p:q\n",
    "set -euo pipefail; echo ${nothing:-}a; echo $nothing; echo never": "a\n",
    "set -- a b; echo $2 $#": "b 2\n",
    "export A=~/x; echo $A": "/home/ubuntu/x\n",
    "echo a:b:c | cut -d: -f3,1": "a:c\n",
    "echo abcdef | dd bs=2 count=2 status=none": "abcd",
    "mkdir -p /tmp/r/s; echo a > /tmp/r/s/f; grep -r a /tmp/r": "/tmp/r/s/f:a\n",
    "grep -s a /nowhere 2>&1; echo $?": "2\n",
    "chmod 777 /etc/hosts; echo $?": "1\n",
    "sleep 5 & kill -0 $!; echo $?": "0\n",
    "sleep 5 & kill $!; wait $! 2>/dev/null; echo $?": "143\n",
    "false & wait $!; echo $?": "1\n",
    "kill -0 99999 2>/dev/null; echo $?": "1\n",
    "{ echo early; sleep 0.05; echo late; } > /tmp/both & wait; cat /tmp/both": "early\nlate\n",
    "echo a & wait; echo b": "a\nb\n",
    "trap 'echo bye' EXIT; echo hi; exit 3": "hi\nbye\n",
    "trap 'echo bye' EXIT; (exit 1); x=$(exit 2); echo $?": "2\nbye\n",
    "f=$(mktemp) && stat -c %a,%s $f && rm $f; ls $f 2>/dev/null | wc -l": "600,0\n0\n",
    "(</dev/tcp/127.0.0.1/9345) 2>/dev/null; echo $?": "0\n",
    "(</dev/tcp/127.0.0.1/1) 2>/dev/null; echo $?": "1\n",
}


@pytest.mark.parametrize("line", BASH_OUTPUTS)
def test_output_matches_bash(line):
    result = ask(WORLD, "rke-cp01", line)
    assert result.out == BASH_OUTPUTS[line]
    assert result.known


@pytest.mark.parametrize(
    ("line", "rc", "err"),
    [
        ("nonsense -x", 127, "bash: line 1: nonsense: command not found\n"),
        ("/nowhere/x", 127, "bash: line 1: /nowhere/x: No such file or directory\n"),
        ("/etc/passwd", 126, "bash: line 1: /etc/passwd: Permission denied\n"),
        ("/etc", 126, "bash: line 1: /etc: Is a directory\n"),
        ("cat < /nowhere", 1, "bash: line 1: /nowhere: No such file or directory\n"),
        ("echo x > /etc/x", 1, "bash: line 1: /etc/x: Permission denied\n"),
        ("cd /root", 1, "bash: line 1: cd: /root: Permission denied\n"),
        ("exit 255", 255, ""),
    ],
)
def test_errors_match_bash(line, rc, err):
    result = ask(WORLD, "rke-cp01", line)
    assert (result.rc, result.err) == (rc, err)


@pytest.mark.parametrize(
    "line",
    [
        "case x in y) ;; esac",
        "echo $((1+1))",
        "echo 'a",
        "echo {a,b}",
        "echo $'a'",
        "echo ${a:-$b}",
    ],
)
def test_unsupported_syntax_is_reported(line):
    result = ask(WORLD, "rke-cp01", line)
    assert result.rc == 2
    assert "syntax error" in result.err
    assert not result.known


@pytest.mark.thorough
@given(st.text(alphabet=" \t\na|&;<>()$`\\\"'#*?[]{}~=!0/-", max_size=40))
def test_any_line_parses_or_is_refused(line):
    with suppress(UnsupportedSyntaxError):
        parse_shell_script(line)


@pytest.mark.thorough
@given(st.lists(st.text(alphabet=st.characters(codec="ascii", exclude_characters="\0'\r")),
                min_size=1, max_size=5))  # fmt: skip
def test_quoted_words_arrive_unchanged(words):
    result = ask(WORLD, "rke-cp01", "printf '%s\\0' " + " ".join(f"'{word}'" for word in words))
    assert result.out.split("\0")[:-1] == words
