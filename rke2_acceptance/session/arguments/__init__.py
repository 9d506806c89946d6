"""The command line: its options, which cluster it means, and what is refused of it."""
