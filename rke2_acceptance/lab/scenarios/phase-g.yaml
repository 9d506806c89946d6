# Every gate can be re-run in any later phase and gives the same verdict.
name: the same cluster long after, with everything applied
phase: g
