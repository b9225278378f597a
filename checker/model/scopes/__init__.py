"""The scopes: their settings and recorded sizes, and how the model of each is built."""
