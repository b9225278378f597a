"""The benchmark that plays random runs at each step of the repair plan."""

from bench.cross_checks import plan_steps
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.parallel.campaign import ClusterSampler


def test_the_benchmark_goes_on_after_a_failure_and_names_its_seed(monkeypatch, capsys):
    """Seeds 1 to 3 are played at step 1 of the plan, which is the repair `fetch-topic`.

    The stub makes only the second run fail. No verdict is left over, so the third run was played
    too.
    """
    verdicts = iter([set(), {"an invariant"}, set()])

    def play(sampler, seed):
        player = sampler.new_player(seed, Script())
        player.broken = next(verdicts)
        return player

    monkeypatch.setattr(ClusterSampler, "play", play)

    assert plan_steps.count_failures(1, range(1, 4), has_adopted=False) == 1
    assert next(verdicts, None) is None
    assert "simulate --repairs fetch-topic --seed 2 --runs 1" in capsys.readouterr().out
