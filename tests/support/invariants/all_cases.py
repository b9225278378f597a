"""Collects the examples for all invariants of Malachi's protocol in one tuple."""

from tests.support.invariants import (
    cases_harm,
    cases_listing,
    cases_reading,
    cases_refreshing,
    cases_repairs,
    cases_rolling,
    invariant_cases,
)

CASES = (
    *invariant_cases.CASES,
    *cases_harm.CASES,
    *cases_listing.CASES,
    *cases_reading.CASES,
    *cases_refreshing.CASES,
    *cases_repairs.CASES,
    *cases_rolling.CASES,
)
