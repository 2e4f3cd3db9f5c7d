"""Plans by which a secret follows another: authorities, shares, seals, and the secret of a chain node."""
