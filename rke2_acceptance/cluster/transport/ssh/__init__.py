"""One verified SSH connection to the bastion, and the node connections tunnelled in it."""

from rke2_acceptance.cluster.transport.ssh.paramiko_import import import_paramiko

import_paramiko()
