"""What a frontend of Malachi v0.30.0 decides differently from one of v0.28.3."""

from malachi_model.reference.repair_table import Changes

CHANGES: Changes = {}
