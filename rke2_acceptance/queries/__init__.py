"""Question, answer, finding; the waits. Nothing here opens a connection."""
