"""The reference as a program, with a storage of the test's own that saves whole states as JSON."""

import sys
from dataclasses import replace

from malachi_model.extensions.target.roles.under_test.serving import RoleServer, serve_role
from malachi_model.extensions.target.model.formats.cached_codecs import CachedCodecs
from malachi_model.extensions.target.model.formats.codecs import field_types

CODECS = CachedCodecs(is_brief=True)


class WholeState:
    """A subclass has `read`, which returns the saved fields or None, and `write`."""

    def __init__(self, folder):
        self.folder = folder

    def load(self, first):
        types = field_types(type(first))
        self.codecs = {name: CODECS.of(types[name]) for name in first.DURABLE}
        saved = self.read() or {}
        return replace(first, **{key: self.codecs[key].decode(saved[key], key) for key in saved})

    def save(self, before, after):
        if any(getattr(before, name) is not getattr(after, name) for name in self.codecs):
            self.write({name: it.encode(getattr(after, name)) for name, it in self.codecs.items()})
        return after

    def free_space(self, saved):
        return saved

    def close(self):
        pass


def serve(role, storage):
    class Server(RoleServer):
        def _storage_in(self, folder):
            return storage(folder)

    serve_role(Server(role), sys.stdin.buffer, sys.stdout.buffer)
