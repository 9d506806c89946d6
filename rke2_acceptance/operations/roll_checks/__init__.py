"""The checks behind the gates of upgrades and maintenance. `session/rolls/` runs them."""
