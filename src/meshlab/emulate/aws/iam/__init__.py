"""IAM authorization for the AWS emulator.

Start with `caller`. It gets the permissions that a call requires from `required_permissions` and evaluates them
with `policies`. `roles` authorizes calls from pods on instances.
"""
