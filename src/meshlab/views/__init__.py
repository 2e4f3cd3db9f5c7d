"""Presentation of results as plots, notebook panels, standalone HTML pages and terminal text.

Start with `tables` for notebook tables, `plots` for matplotlib figures and `panels` for ipywidgets interfaces.
"""
