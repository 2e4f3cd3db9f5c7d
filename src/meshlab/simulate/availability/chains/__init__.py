"""What single failures and the daily cycle do to a chain's requests over a year, from the table of losses."""
