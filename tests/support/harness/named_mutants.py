"""Finds one mutant by its name. Making the mutants of all modules would take seconds."""

from malachi_model.extensions.tools.mutants.mutants import mutants_in
from malachi_model.extensions.tools.mutants.mutation_run import ROOT
from malachi_model.extensions.tools.mutants.operators import Module


def mutant_named(name, folder=ROOT / "reference"):
    """Return the mutant with a name such as `rolling:record_seal:off_by_one:1`."""
    module = name.partition(":")[0]
    path = folder / f"{module.replace('.', '/')}.py"
    return next(each for each in mutants_in(Module(module, path)) if each.name == name)
