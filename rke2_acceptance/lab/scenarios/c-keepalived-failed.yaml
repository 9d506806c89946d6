name: keepalived failed on cp03, which did not hold the VIP
expect: {"C.3[rke-cp03]": FAIL}
phase: c
faults:
  - keepalived-failed: rke-cp03
