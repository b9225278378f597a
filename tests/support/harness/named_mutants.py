"""Finds one mutant by its name."""

from malachi_model.extensions.tools.mutants.mutants import mutants_named
from malachi_model.extensions.tools.mutants.mutation_run import ROOT


def mutant_named(name, folder=ROOT / "reference"):
    """Return the mutant with a name such as `rolling:record_seal:off_by_one:1`."""
    return mutants_named([name], folder)[name]
