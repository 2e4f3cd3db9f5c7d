"""Run a scenario's replicates, locally or on Dask, and aggregate them. Start with `run.simulate`."""
