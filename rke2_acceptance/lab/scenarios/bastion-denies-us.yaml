# `Permission denied (publickey)`: a matter of access, not of the cluster.
# Reported on GitHub as oracle-terraform-modules/terraform-oci-oke#246, WqyJh/sshx#71,
# yokawasa/kubectl-plugin-ssh-jump#1.
name: the bastion rejects our SSH key
expect: {B.1: UNKNOWN, B.2: UNKNOWN, B.3: UNKNOWN, B.4: UNKNOWN, B.5: UNKNOWN, B.6: UNKNOWN, B.7: UNKNOWN, B.8: UNKNOWN}
phase: b
faults:
  - ssh-auth-denied: wetopi-ops01
