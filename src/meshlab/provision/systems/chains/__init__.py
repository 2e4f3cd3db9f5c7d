"""Provision blockchain nodes (Solana, Ethereum, Tron) and check their health.

Start with `steps`, which adds them to the bring-up plan.
"""
