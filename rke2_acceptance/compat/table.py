"""The form of a table of renames."""

from __future__ import annotations

from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping


class Renames(NamedTuple):
    """Old names and what replaced them. All module names are relative to a package.

    An *adapter* is a reference such as `compat.adapters.argocd:source_count`. It is imported when
    the old name is first used.

    Attributes:
        package: the package that holds today's code.
        old_package: the package in which the old modules were.
        modules: old module or package to the new one, or to several if it was split.
        names: per module, old function, class or constant to its new name or to an adapter.
        methods: per `module:Class`, old method to its new name or to an adapter. Use this for
            whatever a subclass may override, such as a property or a class variable.
        attributes: per `module:Class`, old attribute to a dotted path that starts at the instance,
            or to an adapter that takes the instance.
        keywords: per `module:function` or `module:Class.method`, old keyword argument to the new
            one, or to None if it is now ignored.
        values: per `module:Class`, an attribute that kept its name but changed its type, to an
            adapter. That takes the instance, today's value, and whether the code that reads it was
            written for release 0.1. The package's own code always gets today's value.
    """

    package: str = "rke2_acceptance"
    old_package: str = "rke2_acceptance"
    modules: Mapping[str, str | tuple[str, ...]] = {}
    names: Mapping[str, Mapping[str, str]] = {}
    methods: Mapping[str, Mapping[str, str]] = {}
    attributes: Mapping[str, Mapping[str, str]] = {}
    keywords: Mapping[str, Mapping[str, str | None]] = {}
    values: Mapping[str, Mapping[str, str]] = {}

    def resolve(self, reference: str) -> Any:
        """Import and return the object that `module:name` refers to."""
        return resolve_name(f"{self.package}.{reference}")

    def targets_of(self, module: str) -> list[str]:
        """Return the full names of the modules that replaced `module`, or [] if it did not move."""
        moved = module
        while moved and moved not in self.modules:
            moved = moved.rpartition(".")[0]
        if not moved:
            return []
        new, submodule = self.modules[moved], module.removeprefix(moved)
        targets = (new,) if isinstance(new, str) else new
        return [f"{self.package}.{target}{submodule}" for target in targets]

    def modules_with_aliases(self) -> set[str]:
        """Return the names of the current modules that need aliases for old names on import."""
        owners = (*self.names, *self.methods, *self.attributes, *self.keywords, *self.values)
        modules = {owner.partition(":")[0] for owner in owners}
        return {module for module in modules if not self.targets_of(module)}
