name: an address conflict (found without arping), NAT on every interface, a set that is too small, a closed port
expect: {F0.apply: ATTESTED, F1.a: FAIL, F1.b: ATTESTED, F1.nat: FAIL, F1.c: FAIL, F1.6789: FAIL}
phase: f
faults:
  - ceph-address-claimed
  - tool-missing: {host: wetopi-natgw01, tool: arping}
  - nat-everywhere
  - ceph-set-elements: {networks: [192.168.96.0/24]}
  - ceph-ports: {ports: ["3300"]}
