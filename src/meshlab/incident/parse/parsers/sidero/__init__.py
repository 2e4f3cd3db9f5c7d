"""What Talos and Omni have in common: services and events of machines, and the resources that both keep."""
