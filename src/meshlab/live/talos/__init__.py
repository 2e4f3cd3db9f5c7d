"""The Talos API client, machine configs, secrets and certificates. Start with `client` and `machine_config`.

Sources: siderolabs/talos v1.13.9, cosi-project/specification at 09c012d and siderolabs/docs at 5debdd9.
"""
