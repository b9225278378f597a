"""The target protocol, our redesign: its model, proof, conformance tests and real clusters."""
