"""The VIP and keepalived, and the drill that moves it."""
