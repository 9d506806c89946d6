name: workers have just joined
phase: d
