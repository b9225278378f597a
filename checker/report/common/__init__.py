"""What the reports of both protocols share, such as the opening of a story and edited lines."""
