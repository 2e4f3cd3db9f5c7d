"""The small chain node that stands in for Solana, Ethereum and Tron: a process that follows a clock."""
