"""A generic exhaustive state search, with no knowledge of brokers."""
