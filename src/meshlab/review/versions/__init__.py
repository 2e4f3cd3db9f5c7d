"""Review of software versions against `data/versions.csv`. Start with `rules`."""
