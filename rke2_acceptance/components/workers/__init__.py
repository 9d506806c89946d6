"""Checks that workers joined correctly, and the drills that drain and reboot a worker."""
