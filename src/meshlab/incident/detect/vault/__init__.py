"""What Vault's and OpenBao's logs make together: who led and who deposed whom, who was removed, what was refused."""
