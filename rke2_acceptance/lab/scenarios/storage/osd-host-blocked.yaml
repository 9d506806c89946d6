name: the monitors answer, but the workers cannot reach one OSD host
phase: f
expect: {F2.pre: FAIL, F2.bound: FAIL}
faults:
  - ceph-osd-blocked
