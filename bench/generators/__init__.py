"""Programs that write generated data. `checker/generated/README.md` says which writes what."""
