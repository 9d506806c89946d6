name: a namespace beside the built-in ones exists
expect: {P4: ATTESTED, F6-3: BLOCKED}
objects:
  - {kind: Namespace, name: shop, merge: {status: {phase: Active}}}
