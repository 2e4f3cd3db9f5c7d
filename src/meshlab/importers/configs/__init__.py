"""Importers for Omni, Talos, talhelper, Terraform and kubectl files.

`talos_config` is the simplest example. `document` is the shared YAML reader.
"""
