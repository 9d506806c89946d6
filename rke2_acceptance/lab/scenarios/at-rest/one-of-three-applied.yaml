name: the first server encrypts, and RKE2 is not applied to the other two yet
phase: b
expect: {"0.8": DEFERRED}
