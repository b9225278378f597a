"""`python -m tests.support.pages`: the part of `make record` that writes only these pages."""

from tests.support.pages.files import write_all

write_all()
