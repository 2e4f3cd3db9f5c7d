"""Review of disk capacity, performance and endurance. Start with `rules`."""
