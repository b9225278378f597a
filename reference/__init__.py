"""The reference implementation of the specification, as pure functions over values."""

if __name__ == "reference":
    # Imported by its short name from a checkout that is not installed: see malachi_model.old_names.
    import sys
    from importlib import import_module
    from pathlib import Path

    sys.path.append(str(Path(__file__).resolve().parents[1] / "src"))
    import_module("malachi_model.old_names")
    sys.modules[__name__] = import_module(f"malachi_model.{__name__}")
