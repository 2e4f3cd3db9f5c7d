"""A client for Sidero Omni. Start with `client` for the API, then `template` and `clusters` for template sync.

Sources: siderolabs/omni at b1ea5df2 (nearest release v1.10.4), siderolabs/go-api-signature at 876da9a (nearest
release v0.3.10) and siderolabs/docs at 5debdd9.
"""
