"""Read Talos machine configs (`documents`), apply `patches`, and convert the result to machines (`nodes`)."""
