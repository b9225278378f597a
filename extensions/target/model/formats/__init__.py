"""The target's messages and actions as JSON, and as the lines that a role's program exchanges."""
