name: workers have joined, everything runs
phase: d2
