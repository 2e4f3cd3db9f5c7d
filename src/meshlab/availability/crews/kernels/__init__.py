"""The compiled inner loop of the Markov chain solver; see `sweeps`."""
