"""The settings with which an agent runs: its pod's copy of cilium-config, and its drift metric."""

import json

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.components.cilium import history
from rke2_acceptance.lab.components.cilium.cilium import CILIUM_CONFIGMAP, SYSTEM_NAMESPACE
from rke2_acceptance.lab.tools.call import Invocation, UsageError
lazy from rke2_acceptance.lab.model.world import World

_DRIFT_METRIC = "cilium_drift_checker_config_delta"
_DIRECTORY = "/tmp/cilium/config-map/"  # noqa: S108
_SOURCES = '[{"kind":"config-map","namespace":"kube-system","name":"cilium-config"}]'


def _get_config(world: World) -> dict[str, str]:
    """Return the data of cilium-config."""
    configmap = world.objects.peek("ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP)
    return dict(configmap.get("data", {})) if configmap else {}


def _get_settings(world: World, pod: KubeObject) -> dict[str, str]:
    """Return the settings that the pod copied when it started."""
    old = world.cilium.old_settings.get(pod["metadata"]["uid"], {})
    return _get_config(world) | {"config-sources": _SOURCES} | old


async def run_grep(call: Invocation, pod: KubeObject) -> int:
    """Simulate `grep -sH . FILE…` on the files of the settings."""
    paths = call.arguments[2:]
    if call.arguments[:2] != ("-sH", ".") or not all(path.startswith(_DIRECTORY) for path in paths):
        raise UsageError("grep: the lab's agents have only the files of their settings")
    files = {_DIRECTORY + key: value for key, value in _get_settings(call.world, pod).items()}
    call.print_lines(*(f"{path}:{files[path]}" for path in paths if files.get(path)))
    return 0 if files.keys() >= set(paths) else 2


async def run_cilium_dbg(call: Invocation, pod: KubeObject) -> int:
    """Simulate `cilium-dbg metrics list`. The drift metric ignores a key that was removed."""
    if call.arguments != ("metrics", "list", "-p", _DRIFT_METRIC, "-o", "json"):
        return await history.run_cilium_dbg(call, pod)
    settings = _get_settings(call.world, pod)
    drift = sum(settings[key] != value for key, value in _get_config(call.world).items())
    metric = {"name": _DRIFT_METRIC} | ({"value": drift} if drift else {})
    call.print_lines(json.dumps([metric], indent=2), "")
    return 0
