"""Exact availability: probabilities and importance measures. Start at `services`."""
