name: three control planes that encrypt Secrets
phase: c
