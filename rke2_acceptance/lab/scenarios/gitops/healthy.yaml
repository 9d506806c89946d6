# Reported on GitHub as argoproj/argo-cd#11638, argoproj/argo-cd#19275: an Application without
# resources is Synced and Healthy.
name: Argo CD runs, and its Application manages nothing yet
phase: g
expect: {G.9: DEFERRED}
