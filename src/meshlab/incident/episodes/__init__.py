"""Split findings into episodes at gaps, boots and recoveries."""
