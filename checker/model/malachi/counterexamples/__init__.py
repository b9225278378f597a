"""The runs that show Malachi's known bugs (`catalogue`), and why each assumption is needed."""
