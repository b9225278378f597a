"""One `conform run`: its options, the playing of its scenarios, and its reports."""
