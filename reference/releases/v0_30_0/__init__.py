"""What Malachi v0.30.0 does differently from v0.28.3: see spec/today.md."""
