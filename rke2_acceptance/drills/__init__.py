"""The drill engine: authorization, locks, steps and undo. It knows no specific component."""
