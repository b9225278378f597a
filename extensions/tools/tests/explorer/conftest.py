from extensions.tools.tests.browser import page, server

__all__ = ["page", "server"]
