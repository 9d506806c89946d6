name: only the workstation has pulled the routing, and the nodes use the gateway's second address
expect: {F0.apply: ATTESTED, F1.a: ATTESTED, F1.b: ATTESTED}
phase: f
faults:
  - checkout-behind: {where: bastion}
  - gateway-second-address
