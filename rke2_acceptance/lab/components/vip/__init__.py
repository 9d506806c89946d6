"""The VIP and keepalived in the lab."""
