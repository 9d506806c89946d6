"""The simulated scheduler, kubelets, controllers and evictions.

The scheduler honours required anti-affinity, but ignores resource requests and host ports.
"""
