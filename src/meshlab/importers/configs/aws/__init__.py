"""Convert Terraform's AWS resources to machines, firewalls and load balancers. Start at `machines`."""
