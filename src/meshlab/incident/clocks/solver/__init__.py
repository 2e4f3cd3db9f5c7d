"""How far clocks are off, from how they stand to each other: steps found, bounds solved, the right ones chosen."""
