"""Detectors for machines: EC2 `instances`, process `kills` and `talos` services. The modules are independent."""
