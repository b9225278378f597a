"""Takes the steps of a small model by hand."""

from malachi_model.extensions.archive.mechanisms.formatting import format_one_range


class Run:
    """A state of a model, which a test advances by naming the steps to take.

    Each step must have only one way to end, unless `has_choices` is set.
    """

    def __init__(self, model, show=format_one_range, *, has_choices=False):
        self.variables = dict(model.initial)
        self.steps = {step.name: step for step in model.steps}
        self.show, self.has_choices = show, has_choices

    def outcomes(self, name):
        """The ways in which a step can end now."""
        step = self.steps[name]
        return list(step.rule(*(self.variables[variable] for variable in step.reads)))

    def take(self, *names, way=0):
        """Take steps, each in the way with this index."""
        for name in names:
            outcomes = self.outcomes(name)
            assert self.has_choices or len(outcomes) == 1, f"{name} has {len(outcomes)} outcomes"
            self.variables.update(zip(self.steps[name].writes, outcomes[way].values, strict=True))

    def shown(self):
        """The state in words."""
        return self.show(self.variables)

    def front(self, name="f1"):
        """A frontend as it is now."""
        return self.variables[name]

    def control(self):
        """The control plane as it is now."""
        return self.variables["control"]
