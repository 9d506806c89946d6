"""The classes of `kubernetes.client`, each of which is imported when it is first used.

pytest imports the files of all gates in every run, and importing `CoreV1Api` takes about a second.
Gates therefore import this module as `client`, and then write the usual `client.CoreV1Api(kube)`.
"""

import threading
from functools import cache
from importlib import import_module
from typing import Any


def __getattr__(name: str) -> Any:
    # While pytest collects tests, it looks for attributes such as `__test__` on every global.
    if not name[:1].isupper():
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_kubernetes_client(), name)


@cache
def import_kubernetes_client() -> Any:
    """Return `kubernetes.client`, which from now on builds a model's validator on first use."""
    client = import_module("kubernetes.client")
    base_model = import_module("pydantic").BaseModel
    import_normally = client.__getattr__

    def import_class(name: str) -> object:
        # Two threads could restore each other's setting, and a lock could deadlock with an import.
        if threading.current_thread() is not threading.main_thread():
            return import_normally(name)
        config = base_model.model_config
        try:
            base_model.model_config = config | {"defer_build": True}
            return import_normally(name)
        finally:
            base_model.model_config = config

    vars(client)["__getattr__"] = import_class
    return client
