"""How the explorer shows a state: as a picture, as short lines, and as a link."""
