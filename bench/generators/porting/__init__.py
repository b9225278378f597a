"""The walks with inputs of real size and shape, at which a port to another language goes wrong."""
