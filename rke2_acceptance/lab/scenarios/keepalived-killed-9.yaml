# keepalived#2361: the address stays behind, and the next one takes it as well.
# Reported on GitHub as acassen/keepalived#672, aledbf/kube-keepalived-vip#65.
name: keepalived was killed by SIGKILL on cp01
expect: {B.2: FAIL, B.3: FAIL}
phase: c
faults:
  - keepalived-killed-9: rke-cp01
