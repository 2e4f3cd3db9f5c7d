"""Talos configurations: their documents, the patches over them, and the machines that have them."""
