"""Recognise secrets in logs, configurations and manifests."""
