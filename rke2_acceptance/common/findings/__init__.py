"""The verdicts, and the catalogue of finding codes with their policies and repairs."""
