"""The runtime environment: bundled data, extras, plug-ins, the cache and the date."""
