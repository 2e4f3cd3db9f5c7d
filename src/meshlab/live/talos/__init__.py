"""The Talos API client, machine configs, secrets and certificates. Start with `client` and `machine_config`."""
