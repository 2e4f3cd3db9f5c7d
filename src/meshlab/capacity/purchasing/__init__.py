"""What to buy and what to give up. Start with `schedule` for purchases and `savings` for right-sizing."""
