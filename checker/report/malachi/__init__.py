"""Reports on Malachi's protocol: its failing `runs`, its known `bugs`, and `exunit` tests."""
