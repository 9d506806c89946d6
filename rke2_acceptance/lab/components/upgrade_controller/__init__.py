"""The simulated system-upgrade-controller, with its Plans and Jobs."""
