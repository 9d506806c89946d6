"""Commands that run no gate: plan, ping, clearing the latch and releasing the lock."""
