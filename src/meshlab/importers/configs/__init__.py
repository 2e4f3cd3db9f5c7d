"""Importers of what customers run: files of Omni, Talos, talhelper, Terraform and kubectl."""
