"""Detect and mask secrets in logs, configurations and manifests. Start with `text`; the rules are in `patterns`."""
