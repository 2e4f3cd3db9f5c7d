"""What knows nothing about clusters: errors, units, files, parsing, masking and report blocks."""
