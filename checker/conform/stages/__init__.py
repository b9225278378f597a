"""The four stages of `conform run`, from its options to its reports. Begin with `in_order`."""
