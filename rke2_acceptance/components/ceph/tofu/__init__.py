"""The saved plan that gives the gateway its leg into the Ceph network (F0)."""
