"""COSI, the typed resource store behind the Talos and Omni APIs. Start with `store.ResourceStore`."""
