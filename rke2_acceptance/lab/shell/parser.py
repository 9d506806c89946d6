"""Reads the part of the shell language that one-liners and small scripts use.

Each construct becomes its function of `compound`, with its parts filled in.
"""

import re
from functools import lru_cache, partial

from rke2_acceptance.lab.shell import compound
from rke2_acceptance.lab.shell.compound import Command
from rke2_acceptance.lab.shell.expansion import ALL_ARGUMENTS, Piece, Word, variable
from rke2_acceptance.lab.shell.redirects import Redirect, redirected

_BLANK = r"(?>(?:[ \t\r]|\\\n|#.*)*)"
_LINES = r"(?>(?:[ \t\r\n]|\\\n|#.*)*)"
_END = r"(?=[ \t\n;&|()<>]|\Z)"
_CLOSER = rf"(?=\)|\Z|(?:then|elif|else|fi|do|done|\}}){_END})"
_NO_EXPANSION = r"""(?!\$'|[^\s;&|()<>'"\\$`]*\{[^\s{}'"]*(?:,|\.\.)[^\s{}'"]*\})"""  # $'a', {a,b}
_NAME = r"[A-Za-z_]\w*|[?$#@*!\d-]"


class UnknownSyntax(Exception):  # noqa: N818
    """The line uses what this shell does not know, or is not shell at all."""


@lru_cache(maxsize=256)
def parse(text: str) -> Command:
    """The script in `text`, ready to run; the lab raises `UnknownSyntax` and does not guess."""
    return _Reader(text).script(r"\Z")


class _Reader:
    """Recursive descent over one text."""

    def __init__(self, text: str) -> None:
        self.text, self.at = text, 0

    def take(self, pattern: str, skip: str = _BLANK) -> re.Match[str] | None:
        if match := re.compile(f"{skip}(?:{pattern})").match(self.text, self.at):
            self.at = match.end()
        return match

    def need(self, pattern: str, skip: str = _BLANK) -> re.Match[str]:
        if match := self.take(pattern, skip):
            return match
        raise UnknownSyntax(f"near `{self.text[self.at : self.at + 10]}`")

    def script(self, closer: str) -> Command:
        chains: list[Command] = []
        while not self.take(_CLOSER, _LINES):
            links = [("", *self.pipeline())]
            while operator := self.take(r"(&&|\|\|)"):
                links.append((operator[1], *self.pipeline()))
            chain = partial(compound.chain, links)
            behind = self.need(rf"(&)|;|\n|{_CLOSER}")[1]
            chains.append(partial(compound.background, chain) if behind else chain)
        self.need(closer)
        return partial(compound.script, chains)

    def pipeline(self) -> tuple[bool, Command]:
        negated = bool(self.take("!" + _END, _LINES))
        commands = [self.command()]
        while self.take(r"\|(?!\|)"):
            commands.append(self.command())
        return negated, partial(compound.pipeline, commands) if commands[1:] else commands[0]

    def command(self) -> Command:
        self.need(rf"(?!{_CLOSER}|[;&|]|\(\(|(?:case|esac|in|function|\[\[){_END})", _LINES)
        if self.take("if" + _END):
            command = self.branch()
        elif loop := self.take(r"for +(\w+)\s+in" + _END):
            words = []
            while not self.take(r"[;\n]"):
                words.append(self.word())
            self.need("do" + _END, _LINES)
            command = partial(compound.for_each, loop[1], words, self.script("done"))
        elif loop := self.take("(while|until)" + _END):
            command = partial(compound.loop, loop[1], self.script("do" + _END), self.script("done"))
        elif named := self.take(r"(\w+)\(\)"):
            command = partial(compound.define, named[1], self.command())
        elif self.take(r"\("):
            command = partial(compound.subshell, self.script(r"\)"))
        elif self.take(r"\{" + _END):
            command = self.script(r"\}")
        else:
            return self.simple()
        return partial(redirected, self.redirects(), command)

    def branch(self) -> Command:
        condition, body, otherwise = self.script("then"), self.script(""), None
        word = self.need("(elif|else|fi)")[1]
        if word != "fi":
            otherwise = self.branch() if word == "elif" else self.script("fi")
        return partial(compound.branch, condition, body, otherwise)

    def simple(self) -> Command:
        words: list[Word] = []
        assignments, redirects = {}, self.redirects()
        while not self.take(r"(?=[\n;&|()]|\Z)"):
            if not words and (name := self.take(r"([A-Za-z_]\w*)=")):
                assignments[name[1]] = [] if self.take(_END, "") else self.word("")
            else:
                words.append(self.word())
            redirects += self.redirects()
        return partial(compound.simple, assignments, words, redirects)

    def redirects(self) -> list[Redirect]:
        found = []
        while match := self.take(r"(\d*|&)(<<<|>>|>&|>|<)"):
            found.append((match[1] or "1", match[2], self.word()))
        return found

    def word(self, skip: str = _BLANK) -> Word:
        self.need(f"(?!{_END})", skip)
        if self.take(r'"\$(@|\{@\})"' + _END, ""):
            return ALL_ARGUMENTS
        pieces: Word = []
        if home := self.take(rf"(\w+=|)~(?=/|{_END})", ""):
            pieces += [(home[1], True), (partial(variable, "HOME", "/"), True)]
        while not self.take(_END, ""):
            self.need(_NO_EXPANSION, "")
            if match := self.take(r"'([^']*)'|\\\n|\\(.?)", ""):
                pieces.append((match[1] or match[2] or "", True))
            elif self.take('"', ""):
                pieces.append(("", True))
                while not self.take('"', ""):
                    pieces.append((self.piece(r'\\\n|\\(["\\$`])|([^"\\$`]+|\\)'), True))
            else:
                pieces.append((self.piece(r"""([^ \t\n;&|()<>'"\\$`]+)"""), False))
        return pieces

    def piece(self, literal: str) -> Piece:
        if match := self.take("`([^`]*)`", ""):
            return partial(compound.substitute, parse(match[1]))
        if self.take(r"\$\((?!\()", ""):
            return partial(compound.substitute, self.script(r"\)"))
        if match := self.take(rf"\$({_NAME})|\$\{{({_NAME})(?::-([^}}$`'\"]*))?\}}", ""):
            return partial(variable, match[1] or match[2], match[3])
        return "".join(self.need(literal + r"|(\$)(?![({])", "").groups(""))
