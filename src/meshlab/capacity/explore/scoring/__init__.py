"""Evaluate the candidates of every design search: their scores, their frontier, and the one to recommend."""
