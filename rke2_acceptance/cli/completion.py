"""Completion for bash and zsh. The shell asks the command, which answers from its help's data.

The shell asks at each Tab, so an installed completion script never becomes outdated.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import os
import re
import shlex
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from rke2_acceptance.cli.arguments import list_option_values, split_positional, takes_value
from rke2_acceptance.cli.usage import GLOBAL_OPTIONS, SUBCOMMANDS, UsageError
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.session.arguments.options import OPTION_CHOICES
lazy from rke2_acceptance.cli.help import Help
lazy from rke2_acceptance.cluster.inventory.loader import InventoryError, load_inventory
lazy from rke2_acceptance.common.workstation import examples
lazy from rke2_acceptance.operations.discovery.nodes import read_aliases
lazy from rke2_acceptance.session.arguments.invocation import DEFAULT_INVENTORY

# Both scripts fall back to file names if the command offers nothing.
_SCRIPTS: Final = {
    "bash": r"""# Add this line to ~/.bashrc: eval "$(rke2-acceptance --completion bash)"
_rke2_acceptance() {
    local word description line=${COMP_LINE:0:COMP_POINT}
    COMPREPLY=()
    while IFS=$'\t' read -r word description; do
        COMPREPLY+=("$word")
    done < <("${1/#\~/$HOME}" --complete-line "$line" 2>/dev/null)
}
complete -o default -F _rke2_acceptance rke2-acceptance""",
    "zsh": r"""#compdef rke2-acceptance
# Add this line to ~/.zshrc: eval "$(rke2-acceptance --completion zsh)"
_rke2_acceptance() {
    local line="${words[1,CURRENT-1]} $PREFIX"
    local -a candidates
    candidates=(${(f)"$(${~words[1]} --complete-line "$line" 2>/dev/null)"})
    candidates=("${(@)candidates/$'\t'/:}")
    compset -P 1 '--*='
    _describe rke2-acceptance candidates || _files
}
if [[ $zsh_eval_context[-1] == loadautofunc ]]; then
    _rke2_acceptance "$@"
else
    (( $+functions[compdef] )) || { autoload -Uz compinit && compinit }
    compdef _rke2_acceptance rke2-acceptance
fi""",
}
# bash inserts a candidate without quoting it.
_PLAIN_WORD: Final = re.compile(r"[\w.,/+-]+", re.ASCII)


def print_script(arguments: list[str]) -> int:
    """Print the script for the named shell, or else for `$SHELL`, and return the exit status."""
    shell = " ".join(arguments) or Path(os.environ.get("SHELL", "")).name
    if shell not in _SCRIPTS:
        raise UsageError(
            f'--completion takes bash or zsh, as in: eval "$({COMMAND_NAME} --completion bash)"'
        )
    print(_SCRIPTS[shell])
    return 0


def print_candidates(arguments: list[str]) -> int:
    """Print the candidates for a command line, with a tab before each description."""
    for word, description in complete(" ".join(arguments)).items():
        print(f"{word}\t{description}".rstrip())
    return 0


def complete(line: str) -> dict[str, str]:
    """Return the description of each word that can end the line. After `=`, these are values."""
    try:
        # The added character makes a word of the empty text after a space.
        _, *previous, current = shlex.split(f"{line}_")
    except ValueError:
        return {}
    current = current[:-1]
    if current.startswith("--") and "=" in current:
        option, _, current = current.partition("=")
        previous.append(option)
    listed, comma, start = current.rpartition(",")
    return {
        f"{listed}{comma}{word}": description
        for word, description in _list_candidates(previous, start).items()
        if word.startswith(start) and _PLAIN_WORD.fullmatch(word)
    }


def _list_candidates(previous: list[str], start: str) -> dict[str, str]:
    """Return the description of each word that may follow the previous ones."""
    if not previous and start.startswith("-"):
        return {term.split(", ")[-1].split()[0]: text for term, text in GLOBAL_OPTIONS.items()}
    if previous in ([], ["help"]):
        return {name: subcommand.summary for name, subcommand in SUBCOMMANDS.items()}
    if previous == ["--completion"]:
        return dict.fromkeys(_SCRIPTS, "")
    return _list_arguments(previous, start) if previous[0] in SUBCOMMANDS else {}


def _list_arguments(previous: list[str], start: str) -> dict[str, str]:
    """Return the description of each word that the subcommand in the first word accepts next."""
    words = split_positional(previous[1:])[0]
    page = SUBCOMMANDS[previous[0]].get_help(words)
    if takes_value(previous[-1]) or "metavar" in page.options.get(previous[-1], {}):
        return dict.fromkeys(_list_values(previous, page), "")
    if start.startswith("-"):
        options = {name: settings["help"] for name, settings in page.options.items()}
        return options | {"--help": "show the help"}
    if page.steps and set(words).isdisjoint(page.step_names):
        return dict(zip(page.step_names, page.steps.values(), strict=True))
    if page.takes_nodes and (not page.words or words[1:]):
        return dict.fromkeys(_list_nodes(previous), "")
    return dict.fromkeys(page.words, "")


def _list_values(arguments: list[str], page: Help) -> Iterable[str]:
    """Return the known values of the option that is the last argument."""
    option = arguments[-1]
    if option == "--ssh" or page.options.get(option, {}).get("metavar") == "HOST":
        return _list_ssh_aliases(arguments)
    if option == "--lab-inventory":
        return examples.list_inventories()
    if option == "--scenario":
        return examples.list_scenarios()
    if option in {"--check", "--skip-check", "--gate", "--scope"}:
        return page.words
    return OPTION_CHOICES.get(option, ())


def _list_ssh_aliases(arguments: list[str]) -> Iterable[str]:
    """Return the aliases in the SSH configuration that the command would use."""
    files = list_option_values(arguments, "--ssh-config")
    return read_aliases(Path(files[-1]).expanduser() if files else None).host_names


def _list_nodes(arguments: list[str]) -> list[str]:
    """Return the nodes of the inventory that the command would use, if that can be read."""
    files = list_option_values(arguments, "--inventory")
    path = files[-1] if files else os.environ.get("RKE2_INVENTORY") or DEFAULT_INVENTORY
    try:
        return [node.name for node in load_inventory(Path(path).expanduser()).nodes]
    except InventoryError:
        return []
