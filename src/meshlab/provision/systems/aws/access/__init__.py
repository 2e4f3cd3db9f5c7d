"""AWS access control: KMS keys, the IAM role for Vault auto-unseal, and the permissions of a run.

Start with `policy`, which builds a plan's IAM policy.
"""
