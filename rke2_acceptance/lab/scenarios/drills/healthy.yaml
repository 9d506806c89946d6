name: the VIP moves and comes back, and one control plane stops and recovers
expect: {}
