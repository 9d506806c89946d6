apiVersion: v2
name: broken-chart
description: A chart that Helm cannot install.
version: 1.0.0
