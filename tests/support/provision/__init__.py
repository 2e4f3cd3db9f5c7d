"""Plans, accounts and fixtures shared by provisioning tests. Start with `operation_context`."""
