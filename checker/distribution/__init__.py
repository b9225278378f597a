"""Shares independent work among machines: the jobs of a CI, or the workers of a Dask cluster.

`shards` deals work out without any service, and `parts` splits one open search by its first acts.
`scheduler` hands calls to Dask, with the sources that run here. On a worker, `worker` unpacks
these and starts a process, in which `calls` makes one call.
"""
