apiVersion: v2
name: rke2-coredns
description: The machines lab installs this in place of the chart that RKE2 bundles.
version: 1.0.0
