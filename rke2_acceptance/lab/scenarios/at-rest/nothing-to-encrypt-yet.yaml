name: RKE2 is applied nowhere
phase: "0"
expect: {"0.8": DEFERRED}
