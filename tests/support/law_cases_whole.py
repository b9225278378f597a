"""Collects the examples for all invariants of Malachi's protocol in one tuple."""

from tests.support import (
    law_cases,
    law_cases_harm,
    law_cases_listing,
    law_cases_reading,
    law_cases_refreshing,
    law_cases_repairs,
    law_cases_rolling,
    law_cases_supporting,
)

CASES = (
    *law_cases.CASES,
    *law_cases_harm.CASES,
    *law_cases_listing.CASES,
    *law_cases_reading.CASES,
    *law_cases_refreshing.CASES,
    *law_cases_repairs.CASES,
    *law_cases_rolling.CASES,
    *law_cases_supporting.CASES,
)
