"""The target protocol: four roles that know only their own state and their messages.

Each role is a pure function, `step(state, event) -> (state, messages)`:

- `store` keeps copies of segments on the disk of one broker.
- `vnode` is one Raft group of the control plane. It lists the ranges and segments of its topics.
  It uses `topics`, `views` and `brokers`.
- `frontend` serves clients, with the help of `producing`, `consuming`, `committing`, `operating`
  and `health`.
- `coordinator` fails over, heals, applies retention and sweeps. `pacing` limits its traffic.

`client` is a pure function too. It turns what an application wants into requests.

Read `values` and `messages` first, then `store` and `closing`: these four hold the argument that no
acknowledged record is lost. `spec/target.md` and `spec/target/` say the same in prose.
"""
