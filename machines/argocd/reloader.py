"""A stand-in for a reloader: rolls the Deployments that ask for it when a ConfigMap changes.

The arguments are the `kubectl` command, with its kubeconfig and namespace.
"""

import hashlib
import json
import subprocess
import sys


def _roll_deployments(kubectl: list[str], config_map: str, digest: str) -> None:
    """Replace the pods of each Deployment that names the ConfigMap, or uses it and says `auto`."""
    listing = subprocess.check_output([*kubectl, "get", "deployments", "--output=json"])
    for deployment in json.loads(listing)["items"]:
        annotations = deployment["metadata"].get("annotations", {})
        is_used = json.dumps({"name": config_map}) in json.dumps(deployment["spec"])
        is_named = annotations.get("configmap.reloader.stakater.com/reload") == config_map
        if is_named or (is_used and annotations.get("reloader.stakater.com/auto") == "true"):
            name = f"deployment/{deployment['metadata']['name']}"
            subprocess.run([*kubectl, "set", "env", name, f"CONFIG_HASH={digest}"], check=True)


def main(kubectl: list[str]) -> None:
    """Watch the ConfigMaps until the process is stopped."""
    digests: dict[str, str] = {}
    output = '--output=jsonpath={.metadata.name} {.data}{"\\n"}'
    argv = [*kubectl, "get", "configmaps", "--watch", output]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as watch:
        for line in watch.stdout or ():
            name, digest = line.split()[0], hashlib.sha256(line.encode()).hexdigest()
            if digests.setdefault(name, digest) != digest:
                digests[name] = digest
                _roll_deployments(kubectl, name, digest)


if __name__ == "__main__":
    main(sys.argv[1:])
