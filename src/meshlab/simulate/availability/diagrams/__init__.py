"""Binary decision diagrams (BDDs) of fault trees.

Start at `compiler`, which splits a circuit into independent modules, orders their variables and builds a BDD
for each. `cut_sets` derives the minimal cut sets.
"""
