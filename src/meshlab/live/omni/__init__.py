"""A client for Sidero Omni. Start with `client` for the API, then `template` and `clusters` for template sync."""
