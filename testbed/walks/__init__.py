"""Records what the walks of `conform run` cover of a frontend's code."""
