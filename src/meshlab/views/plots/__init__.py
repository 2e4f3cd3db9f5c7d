"""Matplotlib and SVG charts. Start with `timeline` for incidents and `plan_figures` for capacity plans."""
