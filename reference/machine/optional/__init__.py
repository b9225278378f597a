"""Further faults and requests, each in the form of a user's file: see spec/machine.md."""
