"""A vnode that writes plain JSON to two files in turns, without a checksum."""

import json
from malachi_model.extensions.target.runtime.database import sync
from whole_state import WholeState, serve

class Slots(WholeState):
    def read(self):
        self.number, newest = 0, None
        sync(self.folder)
        for slot in self.folder.glob("slot-*"):
            sync(slot)
            try:
                number, saved = json.loads(slot.read_bytes())
            except ValueError:
                continue  # A torn write.
            if number > self.number:
                self.number, newest = number, saved
        return newest

    def write(self, saved):
        self.number += 1
        slot = self.folder / f"slot-{self.number % 2}"
        slot.write_text(json.dumps([self.number, saved]))
        sync(slot)
        sync(slot.parent)

serve("vnode", Slots)
