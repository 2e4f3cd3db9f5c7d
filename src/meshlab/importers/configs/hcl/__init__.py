"""Terraform's own notation: its blocks, and what their expressions come to."""
