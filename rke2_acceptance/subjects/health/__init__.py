"""The checks of `-m health`: what a cluster that runs dies of in silence."""
