"""Commands that compare the model with real systems: see `validation` and `calibration`."""
