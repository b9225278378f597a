"""The runs that show Malachi's known bugs (`findings`), and why each assumption is needed."""
