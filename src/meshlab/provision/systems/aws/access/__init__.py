"""Who may read and do what on AWS: keys, the role of Vault's pods, and the rights of a run."""
