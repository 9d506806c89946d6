"""Imports paramiko quickly, because every run waits for it before it can connect."""

import gc
import sys
from importlib import import_module
from types import ModuleType
from typing import Any


class _LazyModule(ModuleType):
    """A placeholder that imports the module of the same name when one of its names is used."""

    def __getattr__(self, name: str) -> Any:
        if sys.modules.get(self.__name__) is self:
            raise AttributeError(name)
        return getattr(import_module(self.__name__), name)


def import_paramiko() -> None:
    """Import paramiko without loading `invoke` and without collecting garbage.

    paramiko needs `invoke` only for `Match exec` in its own parser of SSH configurations. The suite
    does not use that parser, but a custom check may, so `invoke` is loaded on first use.
    """
    if "paramiko" in sys.modules:
        return
    placeholder, was_collecting = _LazyModule("invoke"), gc.isenabled()
    sys.modules.setdefault("invoke", placeholder)
    gc.disable()
    try:
        import_module("paramiko")
    finally:
        if sys.modules["invoke"] is placeholder:
            del sys.modules["invoke"]
        # Modules live until the process exits, so no later collection needs to examine them.
        gc.freeze()
        if was_collecting:
            gc.enable()
