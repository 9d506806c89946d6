"""Declares faults: a function that changes the world, its parameters taken from its signature."""

from __future__ import annotations

import inspect
import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.lab.replies import CutLocation

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.lab.model.host import Host
    from rke2_acceptance.lab.model.world import World


FAULTS: dict[str, Fault] = {}
_PARAMETER_TYPES = {
    "str": ((str,), "text"),
    "int": ((int,), "a whole number"),
    "float": ((int, float), "a number"),
    "bool": ((bool,), "true or false"),
    "list[str]": ((list,), "a list of names"),
}


class FaultError(ValueError):
    """A parameter that does not fit; one sentence."""


@dataclass(frozen=True, slots=True)
class Fault:
    """One named fault; its parameters are those of `function` after the world."""

    name: str
    summary: str
    function: Callable[..., None]

    @property
    def parameter_usage(self) -> str:
        """The parameters as a scenario writes them."""
        wanted = self._get_parameters().items()
        names = [
            key if each.default is each.empty else f"{key}={each.default}" for key, each in wanted
        ]
        return "{" + ", ".join(names) + "}" if names else "no parameters"

    def apply(self, world: World, arguments: object) -> None:
        """Change the world; `arguments` is nothing, a mapping, or the first parameter alone."""
        wanted = self._get_parameters()
        if not isinstance(arguments, dict):
            if arguments is not None and not wanted:
                raise FaultError(f"`{self.name}` takes no parameters")
            arguments = {} if arguments is None else {next(iter(wanted)): arguments}
        for key in arguments:
            if key not in wanted:
                raise FaultError(f"`{self.name}` has no parameter `{key}`: {self.parameter_usage}")
        for key, parameter in wanted.items():
            written = inspect.formatannotation(parameter.annotation).strip("'")
            if key in arguments:
                kinds, described = _PARAMETER_TYPES[written.removesuffix(" | None")]
                if type(value := arguments[key]) not in kinds:
                    raise FaultError(f"`{self.name}`: `{key}` must be {described}, not `{value}`")
            elif parameter.default is parameter.empty:
                raise FaultError(f"`{self.name}` needs `{key}`: {self.parameter_usage}")
        self.function(world, **arguments)

    def _get_parameters(self) -> dict[str, inspect.Parameter]:
        return dict(list(inspect.signature(self.function).parameters.items())[1:])


def fault(name: str, summary: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Register the decorated function as the fault of that name."""

    def register(function: Callable[..., None]) -> Callable[..., None]:
        FAULTS[name] = Fault(name, summary, function)
        return function

    return register


def require_host(world: World, name: str) -> Host:
    """The host of that name."""
    if name not in world.hosts:
        raise FaultError(f"no host `{name}` in this lab ({', '.join(list(world.hosts)[:8])}, …)")
    return world.hosts[name]


def compile_command_pattern(command: str) -> re.Pattern[str]:
    """The commands that match."""
    try:
        return re.compile(command)
    except re.error as error:
        raise FaultError(f"`command` is not a regular expression: {error}") from None


def parse_cut_location(where: str) -> CutLocation:
    """Which link is cut."""
    if where.upper() not in CutLocation.__members__:
        raise FaultError(f"`where` is bastion or node, not `{where}`")
    return CutLocation[where.upper()]
