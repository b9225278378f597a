"""Shares independent work among machines: the jobs of a CI, or the workers of a Dask cluster.

`search_parts` splits one large search by
the first actions of its runs. `scheduler` submits function calls to Dask, together with this
machine's source code. On a worker, `worker` unpacks that code and starts a process, in which
`remote_call` runs one function.
"""
