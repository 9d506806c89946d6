"""Takes secrets out of everything that is written or shown."""
