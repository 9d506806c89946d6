"""What runs in the simulated cluster: its Nodes, bundled charts and workloads.

The units, static pods and add-ons have the settings of a stock RKE2, such as its resource requests
and anti-affinities. Init containers, Flannel and the pods of Calico's operator do not. The lab does
not run the shell commands in the units.
"""
