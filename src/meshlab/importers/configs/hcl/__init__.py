"""A parser and partial evaluator for HCL, Terraform's language. Start at `configuration`."""
