"""The stages of `malachi-model check`, from its scopes to its verdict. Begin with `check_run`."""
