"""A frontend in JavaScript that shares no code with the reference, and changes of it.

A language model wrote it from the manual alone. Its `changes.js` lists a porter's mistakes, such as
`M01`, and variations that the source document allows, such as `V1`.
"""

import shutil
import subprocess
from pathlib import Path

PORT = Path(__file__).parents[1] / "tests" / "data" / "javascript_port"
SCENARIOS = PORT / "scenarios"
"""Short scenarios that show some of the changes."""
BLIND_TRIAL = PORT / "blind_trial"
"""Further changes, as patches, by an author who had not seen our scenarios."""


def port_command(*changes: str, level: str = "L3") -> list[str]:
    """Return the command that starts the port with these changes."""
    settings = [f"CHANGE={','.join(changes)}", f"LEVEL={level}"]
    return ["env", *settings, "node", str(PORT / "adapter.js")]


def patched_port_command(patch: Path, folder: Path) -> list[str]:
    """Copy the port into a folder and patch it. Return the command that starts the copy."""
    for file in PORT.glob("*.js"):
        shutil.copy(file, folder)
    subprocess.run(["git", "apply", patch], cwd=folder, check=True)
    return ["node", str(folder / "adapter.js")]
