"""Rules for the messages in which a program repeats a command line or a chart's values.

The repeated text can be anything, so it is removed by its place in the message. These messages
reach the output through a pod's status, its events, its log and the logs of its node.
"""

import re
from typing import Final

from rke2_acceptance.common.messages.plain_values import is_plain_text
from rke2_acceptance.records.applylog.redaction.rules import build_prefix_rule

_QUOTE: Final = r"(?P<q>\\{0,15}\")"
_UP_TO_QUOTE: Final = r"[^\n]+?(?=(?<!\\)(?P=q)|\n|\Z)"
_NAME: Final = r"[\w./][\w./-]{0,200}+"
_PROGRAM: Final = rf"(?>{_NAME} |)"
"""Matches the first word of a command line, which is kept because it explains most errors."""
_API_VERSION: Final = re.compile(r"v\d{1,2}(?:alpha|beta)\d{1,2}")


def _is_plain_value(match: re.Match[str]) -> bool:
    """Return whether the repeated value consists of words and numbers, as `two` or `10Gi` do."""
    value = match.string[match.end(1) : match.end()]
    if _API_VERSION.fullmatch(value):
        return True
    # The beginning of a long value is too short to tell.
    return is_plain_text(value) and not value.endswith("...")


_COMMAND_LINE_RULES: Final = (
    # runc names the command that it cannot start, and may repeat it in the error of `stat`.
    build_prefix_rule(rf"(exec: {_QUOTE}(?!(?:{_NAME})?(?P=q)){_PROGRAM}){_UP_TO_QUOTE}", "exec: "),
    build_prefix_rule(
        rf"(\[redacted\]\\{{0,15}}\": stat {_PROGRAM})[\s\S]+?"
        r"(?=: (?:no such file or|not a directory|permission denied|file name too long)|\Z)",
        ": stat ",
    ),
    # crun
    build_prefix_rule(
        rf"(executable file `(?!{_NAME}`){_PROGRAM})[\s\S]+?(?=` not found|\Z)", "executable file `"
    ),
    # The kubelet and containerd name the command of a hook or a probe.
    build_prefix_rule(
        rf"((?:lifecycle hook \(|ExecSync for \S{{1,80}} with command )\[{_PROGRAM})[\s\S]+?"
        r"(?=\]\) for Container|\] and timeout|\Z)",
        "lifecycle hook ",
        "execsync for ",
    ),
    build_prefix_rule(
        rf"(command '(?!{_NAME}'){_PROGRAM})[^\n]{{1,2048}}?(?=' exited with \d)", "' exited with "
    ),
    build_prefix_rule(
        rf"(command {_QUOTE}(?!{_NAME}(?P=q)){_PROGRAM})(?>[^\n]{{1,4096}}?(?=(?<!\\)(?P=q)))"
        r"(?=(?P=q) timed out)",
        " timed out",
    ),
    build_prefix_rule(
        rf"(command timed out: {_QUOTE}(?!{_NAME}(?P=q)){_PROGRAM}){_UP_TO_QUOTE}",
        "command timed out: ",
    ),
    build_prefix_rule(
        r"( (?:cmd|execCommand)=\[)(?!redacted)[^\n]+?(?=\](?: \w+=|\n|\Z)|\n|\Z)",
        "cmd",
        "execcommand",
    ),
    # The kubelet dumps a container that it cannot start, with its arguments and its variables.
    build_prefix_rule(
        r"(&(?:Ephemeral)?Container\{)(?!…)[\s\S]+?(?=\} start failed|\Z)", "container"
    ),
    build_prefix_rule(
        rf"(invalid environment variable {_QUOTE}\w{{0,200}}+=){_UP_TO_QUOTE}",
        "invalid environment variable",
    ),
    # Python's errors for a subprocess, in case a test logs one or gives it as a reason to skip.
    build_prefix_rule(
        rf"(Command '(?!{_NAME}'|\['{_NAME}'\])(?>\['{_NAME}', |{_PROGRAM}))[^\n]{{1,2048}}?"
        r"(?=' (?:returned non-zero|timed out after|died with))",
        "returned non-zero",
        "timed out after",
        "died with",
    ),
)

_HELM_RULES: Final = (
    # YAML takes an unquoted value that starts with `{{`, `[` or `?` for a key.
    build_prefix_rule(
        r"((?:invalid map key|unsupported map key of type): )(?!…)[^\n]++", "map key"
    ),
    build_prefix_rule(
        r"(cannot (?:unmarshal|decode) !!\w{1,9} `)[^\n]{1,512}?(?=` (?:into|as a) )",
        " !!",
        is_harmless=_is_plain_value,
    ),
    build_prefix_rule(
        r"((?:Ignoring non-table value|cannot overwrite table with non table for \S{1,256}) \()"
        r"[^\n]+?(?=\)(?:\n|\Z)|\n|\Z)",
        "non-table",
        "non table",
    ),
    # With a comma in a value of `--set`, Helm takes the rest of that value for a key.
    build_prefix_rule(
        rf"(failed parsing --set[\w-]{{0,10}} data: key (?:map )?{_QUOTE}){_UP_TO_QUOTE}",
        "failed parsing --set",
    ),
    # Argo CD repeats the command that has failed, with the Application's parameters.
    build_prefix_rule(
        r"(`helm template [^`\n]{0,1024}?--set[\w-]{0,10} )[^\n]+?(?=` failed|\n|\Z)",
        "helm template",
    ),
    # The API server repeats an object that it rejects as a Go value.
    build_prefix_rule(rf"(Invalid value: {_QUOTE})(?=map\[){_UP_TO_QUOTE}", "invalid value: "),
    build_prefix_rule(
        r"(Invalid value: (?:&|\[\])?(?:core|apps|batch)\.(?:Pod|Container|EnvVar|Job)\w*\{)"
        r"[^\n]+?(?=\}: |\n|\Z)",
        "invalid value: ",
    ),
    # Newer releases repeat it as JSON, with the names of Go's fields.
    build_prefix_rule(
        rf"({_QUOTE}(?:Command|Args|Env)(?P=q):\[)(?!\[redacted\]|\])[^\n]+?"
        r"(?=\],(?P=q)(?:Args|WorkingDir|Resources)(?P=q):|\n|\Z)",
        "command",
        "args",
        "env",
    ),
    build_prefix_rule(
        r"(valueUnstructured\{Value:)[^\n]+?(?=\}|\n|\Z)",
        "valueunstructured",
        is_harmless=_is_plain_value,
    ),
    # A strategic merge patch with a duplicate variable is refused with its whole list.
    build_prefix_rule(
        r"(order in patch list:(?:\s|\\{1,15}n)?\[)(?!redacted)[\s\S]+?"
        r"(?=\](?:\s|\\{1,15}n){0,2}doesn't match \$|\Z)",
        "order in patch list",
    ),
    # The same kind of patch is refused with the value of a variable that has no name.
    build_prefix_rule(
        r"(map: map\[)(?!redacted)[\s\S]{1,4096}?(?=\] does not contain declared merge key)",
        "declared merge key",
    ),
    # A single value often is the explanation, so it is kept if it is plain.
    build_prefix_rule(
        r"((?:(?:Invalid|Unsupported|Duplicate) value:|strconv\.\w{1,12}: parsing|mapping key) "
        rf"{_QUOTE})(?!(?P=q)|…){_UP_TO_QUOTE}",
        " value:",
        "strconv",
        "mapping key",
        is_harmless=_is_plain_value,
    ),
    build_prefix_rule(
        r"(at '/[^\s']{0,256}': ')[^\n]{1,2048}?(?=' (?:does not match|is not valid))",
        "does not match",
        "is not valid",
        is_harmless=_is_plain_value,
    ),
    build_prefix_rule(
        r"((?:range can't iterate over|can't give argument to non-function) )[^\n]++",
        "can't ",
        is_harmless=_is_plain_value,
    ),
)

REPEATED_INPUT_RULES: Final = (*_COMMAND_LINE_RULES, *_HELM_RULES)
