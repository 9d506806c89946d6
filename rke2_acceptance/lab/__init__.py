"""The embedded lab, which simulates a whole cluster in one process on loopback.

- To add a command, write a function in its component or in `tools/`, where all commands are listed.
  Put an excerpt of the real command's output into `selftests/lab/captures/`.
- To add a fault, write a function with the `@fault` decorator. It should change the simulated
  state, so that all commands reflect it. Only hangs, floods of output and dropped connections use
  fixed replies.
- To add something that the operator does during a roll, use the decorators in
  `components/rolls/registry.py`. Record the action in the history and register its replay, so that
  the next run sees it.
- To add an image, register it in `cluster/`. Otherwise pods cannot pull it.
"""
