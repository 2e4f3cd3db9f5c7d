"""Rules about versions that do not go together; which ones do is in `data/versions.csv`."""
