"""Hosts the roles of the target protocol on real sockets, timers and disks.

It makes no decision of the protocol, and imports no search, proof or invariant. What a host has to
do is specified in `spec/target/deployment.md`. To see it done, read these modules in turn:

1. `node` is one process: it turns lines and a timer into events, and sends the role's messages.
2. `machine` gives the events to the role, and syncs the new state before any message leaves.
   `programs` does the same for a role that is somebody's program.
3. `storage` finds the rows that have changed, with the help of `containers`, and `database` keeps
   them in SQLite.
4. `links` carries messages to other nodes, in the lines of `wire`. `listeners`, `clients` and
   `pages` limit the connections, the requests and the replies of clients.
5. `folders` forms a cluster, and `supervisor` runs the processes of a `deployment`.

The rest is for the users of a cluster: `logs` and `status` show what happens, `connection` talks to
a node, and `served_cluster` starts a cluster for a test and injects faults.
"""
