"""What a spec assumes or only observes, and how that limits the results of an analysis."""
