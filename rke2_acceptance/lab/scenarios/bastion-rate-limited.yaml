# paramiko#1752: no banner ever comes.
# Reported on GitHub as paramiko/paramiko#1533, AmadeusITGroup/JumpSSH#214, fabric/fabric#2157.
name: the bastion drops new connections
expect: {B.1: UNKNOWN, B.2: UNKNOWN, B.3: UNKNOWN, B.4: UNKNOWN, B.5: UNKNOWN, B.6: UNKNOWN, B.7: UNKNOWN, B.8: UNKNOWN}
phase: b
faults:
  - bastion-rate-limited: {allow: 0}
