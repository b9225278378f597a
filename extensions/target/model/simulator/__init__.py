"""The simulated cluster of the target protocol. It carries out actions, and checks nothing.

Begin with `actions`, which lists what can happen, and `transport`, which makes it happen. `nodes`
says which role each node runs, and what a fault leaves of its state.

To add a kind of fault:

1. Define its class in `actions`, and add it to `Fault`, or only to `Action` if it is not the fault
   of a node. mypy then names each `match` that needs a case, such as those in `transport`.
   Two places have a default case, so check them yourself. `scopes.links.is_possible` lets the fault
   hit any live node. If the fault does not call the node's role,
   `extensions.target.report.target_causes` assumes that the node has crashed.
2. If it destroys records, tell the invariants in `invariants.losses` and
   `invariants.invariant_checker`. If it removes messages in flight, remove them from the lists of
   `random.traffic.Traffic` too.
3. For random runs, add a name to `FAULTS` in `random.swarm_table`, and give it a case in
   `random.reactive_faults`. A test requires that. Leave `random.mixes` alone, because the runs of
   `conform run --role` are named after its seeds.
4. Offer it in the explorer, in `extensions.target.explorer.target_walk`. A test requires that.
5. Offer it where else it is wanted, since each of these places builds its own faults: scopes in
   `scopes.scope_lines`, and the Python library in `extensions.target.library.cluster`.
6. Add it to the table of steps in `extensions/target/docs/target-json.md`, and run `make record`.
"""
