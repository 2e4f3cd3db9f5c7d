"""Length-preserving masking of secrets in byte streams. Start with `stream.mask_secrets`."""
