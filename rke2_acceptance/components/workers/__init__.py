"""Workers: how they joined, and the drills that drain and reboot one."""
