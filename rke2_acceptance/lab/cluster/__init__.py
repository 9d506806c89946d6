"""The simulated scheduler, kubelets, controllers and evictions."""
