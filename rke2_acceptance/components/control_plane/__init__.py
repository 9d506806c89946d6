"""The control planes together: their health, and the drill that stops one."""
