"""The random runs of `check`: one campaign for each protocol, and their results so far.

`random_runs` is slow to import, so only a check that has a campaign imports it.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import zip_longest
from typing import TYPE_CHECKING

from malachi_model.checker.check.saving import OutFolder
from malachi_model.checker.protocols.protocols import TODAY, Protocol, planned_protocol
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.shards import Shard

if TYPE_CHECKING:
    from malachi_model.checker.model.parallel.campaign import Sample, Tally
    from malachi_model.checker.protocols.random_runs import Playing, Sampled, ShrunkRun


@dataclass(slots=True)
class Campaign:
    """The random runs of one protocol. Unless it `goes_on`, the first failure ends them."""

    protocol: Protocol
    seeds: range
    tallies: dict[int, Tally] = field(default_factory=dict)
    """The results of the samples that have ended, by their indices."""
    sampled: Sampled | None = None
    """The result of all runs, once it is known."""
    failed_run: ShrunkRun | None = None
    """The scope that consists of the shrunk failing run, and its report."""
    is_first_share: bool = True
    """False in every shard but the first."""
    goes_on: bool = False
    kept: tuple[int, ...] = ()
    """Further seeds, each of which is played as it is, in a batch of its own."""

    @property
    def size(self) -> int:
        """How many runs it has."""
        return len(self.seeds) + len(self.kept)

    def samples(self) -> list[Sample]:
        """Return the runs in batches."""
        from malachi_model.checker.protocols import random_runs  # noqa: PLC0415 - slow to import

        sampler = self.protocol.sampler()
        batches = random_runs.make_samples(sampler, self.seeds)
        samples = [replace(sample, has_both_sorts=True) for sample in batches]
        samples += (sampler.sample(range(seed, seed + 1), None) for seed in self.kept)
        return [replace(sample, goes_on=self.goes_on) for sample in samples]

    def runs_before(self, sample: Sample) -> int:
        """Return how many of its runs come before a batch."""
        if sample.has_both_sorts:
            return self.seeds.index(sample.seeds[0])
        return len(self.seeds) + self.kept.index(sample.seeds[0])

    def index_of(self, sample: Sample) -> int:
        """Return the position of a batch in `samples`."""
        from malachi_model.checker.protocols.random_runs import SAMPLE  # noqa: PLC0415 - slow to import

        if sample.has_both_sorts:
            return self.seeds.index(sample.seeds[0]) // SAMPLE
        return len(self.seeds[::SAMPLE]) + self.kept.index(sample.seeds[0])

    def ended_tallies(self) -> list[Tally]:
        """Return the results of the runs so far, even if the report leaves the campaign out."""
        return [self.sampled.tally] if self.sampled else [*self.tallies.values()]


@dataclass(slots=True)
class Campaigns:
    """All campaigns of one check. Of two that fail, the earlier one's run is shown."""

    campaigns: list[Campaign] = field(default_factory=list)
    out: OutFolder | None = None
    near_failure: ShrunkRun | None = None
    """A failing run near an edit, which is none of the fixed runs."""
    is_failure_announced: bool = False

    @property
    def failed_run(self) -> ShrunkRun | None:
        """The scope that consists of the shrunk failing run, and its report."""
        failed = (each.failed_run for each in self.campaigns if each.failed_run)
        return next(failed, self.near_failure)

    @property
    def results(self) -> list[Sampled]:
        """The results of the campaigns that have ended."""
        return [each.sampled for each in self.campaigns if each.sampled]

    @property
    def begun_here(self) -> list[Protocol]:
        """The protocols whose first seed is not left to another shard."""
        return [each.protocol for each in self.campaigns if each.is_first_share]

    def has_passed(self, protocol: Protocol) -> bool:
        """Return whether all runs of a protocol were played here, and none has failed."""
        return any(
            each.sampled.is_complete and each.sampled.tally.failing is None
            for each in self.campaigns
            if each.protocol == protocol and each.sampled and each.seeds.step == 1
        )

    def keep_share(self, shard: Shard) -> None:
        """Drop the seeds that the other shards play."""
        for each in self.campaigns:
            each.seeds = each.seeds[shard.number - 1 :: shard.total]
            each.kept = each.kept[shard.number - 1 :: shard.total]
            each.is_first_share = shard.number == 1
        self.campaigns = [each for each in self.campaigns if each.size]

    def _owner_of(self, sample: Sample) -> Campaign:
        return next(each for each in self.campaigns if each.protocol.sampler() == sample.sampler)

    def protocol_of(self, sample: Sample) -> Protocol:
        """Return the protocol of which a batch has runs."""
        return self._owner_of(sample).protocol

    def share_before(self, sample: Sample) -> float:
        """Return the share of its protocol's runs that come before a batch."""
        campaign = self._owner_of(sample)
        return campaign.runs_before(sample) / campaign.size

    def samples(self) -> list[Sample]:
        """Return all random runs in batches, those of the protocols in turn."""
        turns = zip_longest(*(each.samples() for each in self.campaigns))
        return [sample for turn in turns for sample in turn if sample]

    def note(self, sample: Sample, tally: Tally) -> None:
        """Store the result of a batch of runs; once the first failing run is known, shrink it.

        The caller has applied `Tally.after_experiments`.
        """
        from malachi_model.checker.protocols import random_runs  # noqa: PLC0415 - slow to import

        campaign = self._owner_of(sample)
        campaign.tallies[campaign.index_of(sample)] = tally
        self._announce(campaign, tally)
        if random_runs.is_failure_settled(campaign.tallies):
            self._judge(campaign, random_runs.sum_tallies(campaign.tallies))

    def finish(self, playing: Playing | None) -> None:
        """Judge each campaign that has no result yet. With `playing`, play its runs first."""
        from malachi_model.checker.protocols import random_runs  # noqa: PLC0415 - slow to import

        for campaign in self.campaigns:
            if campaign.sampled is not None:
                continue
            is_over = self.failed_run is not None and not campaign.goes_on
            if playing is None or REQUEST.is_made or is_over:
                self._judge(campaign, random_runs.sum_tallies(campaign.tallies))
            else:
                self._judge(campaign, random_runs.play_all(campaign.samples(), playing))

    def _announce(self, campaign: Campaign, tally: Tally) -> None:
        if tally.failing is not None and not self.is_failure_announced:
            self.is_failure_announced = True
            campaign.protocol.sampled(tally, is_complete=False).announce()

    def _judge(self, campaign: Campaign, tally: Tally) -> None:
        """Store the result of all runs, and shrink a failure unless an earlier campaign has one."""
        self._announce(campaign, tally)
        sampled = campaign.protocol.sampled(tally, is_complete=tally.runs == campaign.size)
        earlier = self.campaigns[: self.campaigns.index(campaign)]
        is_shown = not any(each.failed_run for each in earlier)
        campaign.failed_run = shrunk_and_saved(sampled, self.out) if is_shown else None
        campaign.sampled = sampled

    def drop_results(self) -> None:
        """Leave the random runs out of the report, as when a scope has a counterexample."""
        for each in self.campaigns:
            each.sampled = None

    def unplayed(self) -> list[str]:
        """Return a phrase such as `20 seeds` for each campaign that ended early without failing."""
        return [
            f"{each.size - sampled.tally.runs} seeds{each.protocol.seeds_suffix}"
            for each in self.campaigns
            if (sampled := each.sampled)
            and not sampled.is_complete
            and sampled.tally.failing is None
        ]

    def lines(self) -> list[str]:
        """Return how many runs of each protocol were played, and whether one broke an invariant."""
        played = (it for it in self.results if it.tally.runs or self.failed_run is None)
        return [line for each in played for line in each.lines()]

    def as_json(self) -> dict[str, object]:
        """Return the JSON field of each campaign that has a result."""
        return {
            each.protocol.json_field: each.sampled.as_json()
            for each in self.campaigns
            if each.sampled
        }


def shrunk_and_saved(sampled: Sampled, out: OutFolder | None) -> ShrunkRun | None:
    """Return the failing one of some runs, if there is one, after shrinking and saving it."""
    failure = sampled.shrink_failure()
    if failure is not None and out is not None:
        out.write(partial(sampled.save, failure))
    return failure


def campaigns_for(
    level: Level, protocols: Sequence[Protocol], out: OutFolder | None, first_seed: int = 0
) -> Campaigns:
    """Return the campaigns of a check of these protocols. A deep one also tries what we advise."""
    is_deep = level is not Level.QUICK
    if is_deep and TODAY in protocols:
        protocols = [*protocols, planned_protocol()]
    campaigns = [
        Campaign(
            each,
            range(first_seed, first_seed + len(each.seeds(level))),
            kept=each.alarm_seeds if is_deep else (),
        )
        for each in protocols
    ]
    return Campaigns([each for each in campaigns if each.seeds], out)
