"""What a host rule judges: a host's facts, and what is known about the RKE2 that it will run."""

from dataclasses import dataclass

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.components.nodes.setting_keys import get_items, get_value, is_enabled
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues
lazy from rke2_acceptance.components.nodes.start_rules.host_facts import HostFacts
lazy from rke2_acceptance.procedures.rolls.version import Rke2Version


@dataclass(frozen=True, slots=True)
class Host:
    """The input of every host rule. Whatever is not known is None or empty.

    Attributes:
        settings: The host's own settings.
        cluster_settings: The first server's settings, which decide the CNI and the address ranges.
        version: The release that will start.
        ca_hash: The hash of the cluster's CA. By default it is taken from the host's token.
        expected_address: The address that an inventory gives to the node.
    """

    node: Node
    facts: HostFacts
    settings: ConfigValues | None = None
    cluster_settings: ConfigValues | None = None
    version: Rke2Version | None = None
    ca_hash: str = ""
    expected_address: str = ""

    @property
    def values(self) -> ConfigValues:
        """Return the host's settings, or none if they are not known."""
        return self.settings or {}

    @property
    def shared_values(self) -> ConfigValues | None:
        """Return the settings that apply to the whole cluster, if they are known."""
        if self.cluster_settings is None and self.is_server:
            return self.settings
        return self.cluster_settings

    @property
    def is_server(self) -> bool:
        """Return whether the host runs rke2-server."""
        return self.node.role is Role.CONTROL_PLANE

    @property
    def runs_etcd(self) -> bool:
        """Return whether both the node's role and its settings give it an etcd member."""
        has_datastore = get_value(self.values, "datastore-endpoint")
        return self.node.runs_etcd and not (
            has_datastore or is_enabled(self.values, "disable-etcd")
        )

    @property
    def runs_api_server(self) -> bool:
        """Return whether both the node's role and its settings give it an API server."""
        return self.node.runs_api_server and not is_enabled(self.values, "disable-apiserver")

    @property
    def unit(self) -> str:
        """Return the name of RKE2's service on this host."""
        return "rke2-server" if self.is_server else "rke2-agent"

    @property
    def is_installed(self) -> bool:
        """Return whether the host has RKE2's unit."""
        return self.facts.get_unit(self.unit).load == "loaded"

    @property
    def is_running(self) -> bool:
        """Return whether RKE2 has finished starting, and still runs."""
        return self.facts.get_unit(self.unit).sub == "running"

    @property
    def configured_cni(self) -> str:
        """Return the network plugin, which follows Multus in the list if that is used."""
        return (get_items(self.shared_values or {}, "cni") or ["canal"])[-1]

    @property
    def cni(self) -> str:
        """Return the network plugin that RKE2 installs, or `none` if its chart is disabled."""
        disabled = get_items(self.shared_values or {}, "disable")
        return "none" if f"rke2-{self.configured_cni}" in disabled else self.configured_cni

    @property
    def default_address(self) -> str:
        """Return the address that RKE2 chooses without `node-ip`, or "" if there is none."""
        for version, routes in self.facts.routes.items():
            for route in (route for route in routes if route.is_default):
                for address, device in self.facts.addresses.items():
                    if device == route.device and address.version == version:
                        return str(address.ip)
        return ""
