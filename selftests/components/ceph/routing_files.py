"""Reads the routing variables from the text of a single file."""

from rke2_acceptance.components.ceph.network.ceph_routing import convert_routing_variables
from rke2_acceptance.components.ceph.network.gateway_variables import parse_variables_file


def parse_routing_variables(text):
    """Return the flag and the address that the gates would read from this file."""
    return convert_routing_variables(parse_variables_file(text))
