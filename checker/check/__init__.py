"""`check` as four stages: select, run, judge, report. Begin with `stages.py`."""
