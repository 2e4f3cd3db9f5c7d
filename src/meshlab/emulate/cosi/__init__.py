"""COSI (Common Operating System Interface), the typed resource store behind the Talos and Omni APIs. Start with
`store.ResourceStore`.

Sources: cosi-project/specification at 09c012d, cosi-project/runtime at 61ea7ec (nearest release v1.16.2) and
siderolabs/talos v1.13.9.
"""
