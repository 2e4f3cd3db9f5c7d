"""Plans that rotate secrets: CAs (`ca`), Vault's key `shares` and `seal`, and the Ethereum `jwt`."""
