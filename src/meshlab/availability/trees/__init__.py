"""Representations of failure logic: formulas, fault trees and circuits.

Start at `circuit`, the form that every solver takes. `formula` describes cluster services, and `fault_tree`
holds models read by `open_psa`.
"""
