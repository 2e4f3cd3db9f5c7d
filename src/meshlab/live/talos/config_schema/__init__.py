"""Validate machine configs for each supported Talos minor version. Start with `validation`."""
