"""The engine of drills, which knows no subject: authorization, locks, steps, undo."""
