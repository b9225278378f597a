"""What the tests of Malachi's rules share: small values, a tiny cluster and simple models."""
