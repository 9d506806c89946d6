"""The shell that runs command lines on the lab's hosts.

The shell supports pipes, lists, redirections, `$(…)`, `if`, `for`, `while` and functions, but not
`case`, `[[`, arithmetic or here-documents. `set -x` prints no trace, and every variable is
exported.
"""
