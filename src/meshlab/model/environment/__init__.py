"""What meshlab finds where it runs: bundled data, extras, plug-ins, the cache and the date."""
