"""What is done in place of deciding gates: plan, ping, latch and lock."""
