------------------------------ MODULE Machine ------------------------------
(***************************************************************************)
(* The machine of reference/machine/, stated anew for TLC. It has the      *)
(* default settings: four brokers, three replicas, and one record in a     *)
(* batch. It has no optional module, no liveness and not today's protocol. *)
(*                                                                         *)
(* As in actions.py, an action maps a state s to the next, or to None if   *)
(* it is disabled. So the test of recovery can run several in a row.       *)
(* `by` is the frontend for which a step runs, and how often that frontend *)
(* had restarted when the request began.                                   *)
(***************************************************************************)
EXTENDS Rules

CONSTANTS Frontends,  \* a set of model values
          Budget      \* how often each spontaneous action may happen

VARIABLES state, budget

Start ==
    [control |-> FirstView, fronts |-> [f \in Frontends |-> NewFront(Brokers, FirstView)],
     restarts |-> [f \in Frontends |-> 0], live |-> Brokers,
     disks   |-> <<>>,  \* for each segment, the log of each broker that has one
     waiting |-> {},    \* the batches that only their primary has
     network |-> {},
     produced |-> 0, acknowledged |-> {}, cursors |-> <<>>, delivered |-> <<>>,
     ordered |-> {}, expired |-> {}, withheld |-> {}]

By(s, f)                == [f |-> f, restarts |-> s.restarts[f]]
Front(s, by)            == s.fronts[by.f]
Message(by, kind, body) == [by |-> by, kind |-> kind, body |-> body]
SendAll(s, by, kind, bodies) ==
    [s EXCEPT !.network = @ \cup {Message(by, kind, body) : body \in bodies}]
Send(s, by, kind, body) == SendAll(s, by, kind, {body})
CancelInstall(s, by) ==
    [s EXCEPT !.network = {m \in @ : ~(m.kind = "install" /\ m.by.f = by.f)}]

Copies(s, id)         == IF id \in DOMAIN s.disks THEN s.disks[id] ELSE <<>>
HasCopy(s, id, b)     == b \in DOMAIN Copies(s, id)
Copy(s, id, b, start) == IF HasCopy(s, id, b) THEN s.disks[id][b] ELSE EmptyLog(start)
Store(s, id, b, log)  == [s EXCEPT !.disks = Put(@, id, Put(Copies(s, id), b, log))]
FenceCopy(s, id, b, start) == Store(s, id, b, Fenced(Copy(s, id, b, start)))

\* A copy's records that belong to the log: its broker is listed, and they lie below the seal.
Listed(s, id, b) ==
    LET segment == s.control.segments[id]
    IN  IF id \in Ids(s.control) /\ b \in Members(segment.replicas) /\ HasCopy(s, id, b)
        THEN {r \in Members(s.disks[id][b].records) : IsActive(segment) \/ r.offset < Edge(segment)}
        ELSE {}

Tell(s, by, c) ==
    LET after == Apply(s.control, c)
    IN  [s EXCEPT !.control = after, !.fronts[by.f] = Replied(@, after, c)]

-----------------------------------------------------------------------------
(* Producing: produce -> append -> replicate -> acknowledge, or refuse.    *)

Produce(s, by, key) ==
    LET value  == s.produced + 1
        view   == Front(s, by).view
        r      == CHOOSE q \in ActiveRanges(view) : Covers(view.ranges[q], key)
        opened == Opened(Front(s, by), r, s.control)
        head   == opened.front.at[r].head
        first  == Max(opened.front.at[r].counter, 0)
        tried  == [s EXCEPT !.produced = value, !.control = opened.control,
                            !.fronts[by.f] = opened.front]
        earlier == {a \in s.acknowledged : a.key = key}
    IN  IF key # 0 /\ Right \notin DOMAIN s.control.ranges THEN None
        ELSE IF head = None THEN tried
        ELSE Send([tried EXCEPT !.fronts[by.f].at[r].counter = first + 1,
                                !.fronts[by.f].at[r].head.sent = @ + 1,
                                !.ordered = @ \cup {<<a.value, value>> : a \in earlier}],
                  by, "append", [id |-> head.id, replicas |-> head.replicas, start |-> head.start,
                                 value |-> value, key |-> key, first |-> first])

OnAppend(s, by, batch) ==
    LET primary == batch.replicas[1]
        before  == Copy(s, batch.id, primary, batch.start)
        stored  == Store(s, batch.id, primary, Appended(before, batch))
    IN  IF primary \notin s.live THEN s
        ELSE IF IsFenced(before) THEN Send(s, by, "refuse", [batch |-> batch, end |-> before.latch.end])
        ELSE SendAll([stored EXCEPT !.waiting = @ \cup {batch}], by, "replicate",
                     {[batch |-> batch, before |-> before, to |-> b] : b \in Members(Tail(batch.replicas))})

OnReplicate(s, by, m) ==
    LET held   == Copy(s, m.batch.id, m.to, m.batch.start)
        stored == Store(s, m.batch.id, m.to, CaughtUp(held, Appended(m.before, m.batch)))
    IN  IF m.to \notin s.live \/ IsFenced(held) THEN s
        ELSE IF m.batch \notin s.waiting THEN stored
        ELSE Send([stored EXCEPT !.waiting = @ \ {m.batch}], by, "acknowledge",
                  [batch |-> m.batch, offset |-> End(m.before)])

OnAcknowledge(s, by, m) ==
    LET r   == RangeOf(m.batch.id)
        end == m.offset + 1
    IN  [s EXCEPT !.fronts[by.f].at[r] = Marked(IF HasHead(@, m.batch.id) THEN LearnEnd(@, end) ELSE @, end),
                  !.acknowledged = @ \cup {[value |-> m.batch.value, key |-> m.batch.key,
                                            range |-> r, offset |-> m.offset, f |-> by.f]}]

OnRefuse(s, by, m) ==
    LET id == m.batch.id
    IN  [s EXCEPT !.fronts[by.f].at[RangeOf(id)] = NoteRefusal(ForgetSealed(@, id, m.end), id, m.end)]

-----------------------------------------------------------------------------
(* REP-20: before a seal, the records below its end go to a majority.      *)

CopyTail(s, id, log, b) ==
    LET before == Copy(s, id, b, log.start)
        after  == CaughtUp(before, log)
    IN  IF b \in s.live /\ before.start = log.start /\ after # before THEN Store(s, id, b, after) ELSE s

MaySeal(s, id, end) ==
    LET segment == s.control.segments[id]
    IN  Repaired /\ id \in Ids(s.control) =>
            Cardinality({b \in Members(segment.replicas) :
                            End(Copy(s, id, b, segment.start)) >= end}) >= Majority

WriteBack(s, id, source, end) ==
    LET Fill(t, b) == IF HasCopy(t, id, b) /\ End(t.disks[id][b]) >= end THEN t
                      ELSE CopyTail(t, id, s.disks[id][source], b)
    IN  IF MaySeal(s, id, end) THEN s ELSE Fold(Fill, s, s.control.segments[id].replicas)

\* Returns the state after a fence, and the latch to seal at if there is an answer.
FencePrimary(s, roll) ==
    LET fenced == FenceCopy(s, roll.id, roll.primary, roll.start)
        latch  == fenced.disks[roll.id][roll.primary].latch
        spread == WriteBack(fenced, roll.id, roll.primary, latch.end)
    IN  IF roll.primary \notin s.live THEN [s |-> s, latch |-> None]
        ELSE [s |-> spread, latch |-> IF MaySeal(spread, roll.id, latch.end) THEN latch ELSE None]

-----------------------------------------------------------------------------
(* Closing a segment: roll -> fence -> seal. Closing a range.              *)

SendFences(s, by) ==
    LET at == Front(s, by).at
        Sent(one) == IF one.roll = None THEN one ELSE [one EXCEPT !.fencing = one.roll.id]
    IN  SendAll([s EXCEPT !.fronts[by.f].at = [r \in Ranges |-> Sent(at[r])]],
                by, "fence", {at[r].roll : r \in {q \in Ranges : at[q].roll # None}})

Roll(s, by) ==
    LET ids == {id \in ActiveIds(s.control) : ~IsSealed(Front(s, by).view, id)}
        Request(t, id) ==
            [t EXCEPT !.fronts[by.f].at[RangeOf(id)] = RequestRoll(@, id, s.control.segments[id])]
    IN  IF ActiveIds(s.control) = {} THEN None ELSE SendFences(Fold(Request, s, Ascending(ids)), by)

OnFence(s, by, roll) ==
    LET answer == FencePrimary(s, roll)
    IN  IF answer.latch = None THEN answer.s
        ELSE Send(answer.s, by, "seal", [roll |-> roll, latch |-> answer.latch])

\* The control plane refuses a seal only if the segment has expired.
RecordSeal(s, by, roll, latch) ==
    LET view  == Front(s, by).view
        start == IF roll.id \in Ids(view) THEN view.segments[roll.id].start ELSE roll.start
        c     == Seal(roll.id, latch.end - start, latch.size)
        told  == Tell(s, by, c)
        edge  == start + told.control.segments[roll.id].length  \* an earlier seal wins
    IN  IF roll.id \notin Ids(s.control) THEN [s EXCEPT !.fronts[by.f] = Refused(@, s.control, c)]
        ELSE [told EXCEPT !.fronts[by.f].at[RangeOf(roll.id)] =
                              ClearFencing(ContinueAt(@, roll.id, edge), roll.id)]

OnSeal(s, by, m) ==
    LET id == m.roll.id
        recorded == IF IsSealed(Front(s, by).view, id) THEN s ELSE RecordSeal(s, by, m.roll, m.latch)
    IN  [recorded EXCEPT !.fronts[by.f].at[RangeOf(id)] = DropRoll(@, id)]

\* Seals the active segment of one more parent, unless an earlier one has failed.
SealHead(before, by, r) ==
    LET roll   == ActiveRoll(Front(before.s, by), r)
        answer == FencePrimary(before.s, roll)
    IN  IF ~before.isSealed \/ roll = None THEN before
        ELSE IF answer.latch = None THEN [s |-> answer.s, isSealed |-> FALSE]
        ELSE [s |-> RecordSeal(answer.s, by, roll, answer.latch),
              isSealed |-> roll.id \in Ids(before.s.control)]

SplitOrMerge(s, by, parents) ==
    LET closed == Fold(LAMBDA t, r : SealHead(t, by, r), [s |-> s, isSealed |-> TRUE], parents)
        c      == Reshape(parents)
    IN  IF ~(Members(parents) \subseteq ActiveRanges(Front(s, by).view)) THEN None
        ELSE IF ~closed.isSealed THEN closed.s
        ELSE IF Accepts(closed.s.control, c) THEN Tell(closed.s, by, c)
        ELSE [closed.s EXCEPT !.fronts[by.f] = Refused(@, closed.s.control, c)]

-----------------------------------------------------------------------------
(* Refreshing: refresh -> install.                                         *)

RecoverRange(s, by, r) ==
    LET view    == Front(s, by).view
        id      == Highest(IdsOf(view, r))
        segment == view.segments[id]
        primary == segment.replicas[1]
        ends    == [b \in Members(segment.replicas) \cap s.live |->
                       LET log == Copy(s, id, b, segment.start)
                       IN  IF Repaired /\ IsFenced(log) THEN log.latch.end ELSE End(log)]  \* REP-20
        end     == IF IsActive(segment) THEN RecoveredEnd(segment, ends) ELSE Edge(segment)
        behind  == IF Repaired /\ end = Unknown /\ primary \in s.live  \* REP-21
                   THEN {b \in DOMAIN ends : ends[b] < ends[primary]} ELSE {}
    IN  IF IdsOf(view, r) = {} THEN s
        ELSE SendAll([s EXCEPT !.fronts[by.f].at[r] = Recovered(@, id, end)], by, "copy_tail",
                     {[id |-> id, log |-> s.disks[id][primary], to |-> b] : b \in behind})

Recover(s, by) == Fold(LAMBDA t, r : RecoverRange(t, by, r), s, [r \in Ranges |-> r])

Refresh(s, by) ==
    Send(CancelInstall(s, by), by, "install",
         [view |-> s.control, journaled |-> Len(Front(s, by).journal)])

OnInstall(s, by, m) == Recover([s EXCEPT !.fronts[by.f] = Installed(@, m.view, m.journaled)], by)

\* A refresh within one step, with which each job of the coordinator begins.
CatchUp(s, by) ==
    OnInstall(CancelInstall(s, by), by, [view |-> s.control, journaled |-> Len(Front(s, by).journal)])

Notice(s, by) ==
    IF Front(s, by).brokers = s.live THEN None ELSE [s EXCEPT !.fronts[by.f].brokers = s.live]

-----------------------------------------------------------------------------
(* The coordinator: fail_over -> fence_next -> seal_highest, seal_orphans, *)
(* heal -> relist, trim, and expire.                                       *)

Command(s, by, c) ==
    LET told == Tell(s, by, c)
    IN  [told EXCEPT !.fronts[by.f].at[RangeOf(c.id)] = AfterHealing(@, Front(told, by).view, c)]

\* Sends the commands of a plan, which has the state after the plan was made.
Execute(plan, by) == Fold(LAMBDA t, c : Command(t, by, c), plan.s, plan.commands)

\* The active segments whose primary is not trusted, but a majority is.
Failing(view, trusted) ==
    {id \in ActiveIds(view) : /\ view.segments[id].replicas[1] \notin trusted
                              /\ Len(Only(view.segments[id].replicas, trusted)) >= Majority}

OnFenceNext(s, by, m) ==
    LET c     == Head(m.unfenced)
        after == IF c.b \in s.live THEN FenceCopy(s, c.id, c.b, c.start) ELSE s
        heard == IF c.b \notin s.live THEN m.heard
                 ELSE m.heard \cup {[id |-> c.id, b |-> c.b, latch |-> after.disks[c.id][c.b].latch]}
    IN  IF Len(m.unfenced) > 1
        THEN Send(after, by, "fence_next", [m EXCEPT !.unfenced = Tail(@), !.heard = heard])
        ELSE Send(after, by, "seal_highest", [trusted |-> m.trusted, heard |-> heard])

FailOver(before, by, suspects) ==
    LET s       == CatchUp(before, by)
        view    == Front(s, by).view
        trusted == s.live \ suspects
        ToFence(id) == LET asked == Only(view.segments[id].replicas, trusted)
                       IN  [i \in DOMAIN asked |-> [id |-> id, b |-> asked[i], start |-> view.segments[id].start]]
        unfenced == Fold(LAMBDA all, id : all \o ToFence(id), <<>>, Ascending(Failing(view, trusted)))
    IN  IF unfenced = <<>> THEN None
        ELSE OnFenceNext(s, by, [trusted |-> trusted, unfenced |-> unfenced, heard |-> {}])

OnSealHighest(s, by, m) ==
    LET view == Front(s, by).view
        Plan(plan, id) ==
            LET segment == view.segments[id]
                heard   == {a \in m.heard : a.id = id /\ a.b \in Members(segment.replicas)}
                end     == Highest({a.latch.end : a \in heard})
                longest == {a \in heard : a.latch.end = end}
                holder  == CHOOSE a \in longest : \A other \in longest : a.b <= other.b
                spread  == WriteBack(plan.s, id, holder.b, end)
            IN  IF Cardinality(heard) < Majority THEN plan
                ELSE IF ~MaySeal(spread, id, end) THEN [plan EXCEPT !.s = spread]
                ELSE [s |-> spread, commands |-> plan.commands \o
                        <<Seal(id, end - segment.start, holder.latch.size),
                          Move(view, id, <<holder.b>> \o Only(segment.replicas, Brokers \ {holder.b}))>>]
    IN  Execute(Fold(Plan, [s |-> s, commands |-> <<>>], Ascending(Failing(view, m.trusted))), by)

SealOrphans(before, by) ==
    LET s    == CatchUp(before, by)
        view == Front(s, by).view
        Plan(plan, id) ==
            LET segment == view.segments[id]
                asked   == IF Repaired THEN Members(segment.replicas) ELSE {segment.replicas[1]}  \* REP-16
                answer  == FencePrimary(plan.s, RollOf(id, segment))
            IN  IF ~\E b \in asked \cap s.live : IsFenced(Copy(s, id, b, 0)) THEN plan
                ELSE IF answer.latch = None THEN [plan EXCEPT !.s = answer.s]
                ELSE [s |-> answer.s, commands |->
                        Append(plan.commands, Seal(id, answer.latch.end - segment.start, answer.latch.size))]
    IN  Execute(Fold(Plan, [s |-> s, commands |-> <<>>], Ascending(ActiveIds(view))), by)

CopyToSpare(s, by, id, segment) ==
    LET spare == Lowest(s.live \ Members(segment.replicas))
        Log(b) == Copy(s, id, b, segment.start)
        whole == Only(segment.replicas,
                      {b \in s.live : Log(b).start <= segment.start /\ End(Log(b)) >= Edge(segment)})
        move  == IF Repaired THEN Max(segment.moves + 1, Log(spare).move) ELSE 0  \* REP-23
    IN  IF whole = <<>> THEN s
        ELSE Send(Store(s, id, spare, [Cut(Log(whole[1]), Edge(segment)) EXCEPT !.move = move]),
                  by, "relist", [id |-> id, seen |-> segment, holders |-> Append(whole, spare)])

Heal(before, by) ==
    LET s    == CatchUp(before, by)
        view == Front(s, by).view
        ids  == {id \in Ids(view) \ ActiveIds(view) : ~(Members(view.segments[id].replicas) \subseteq s.live)}
    IN  IF ids = {} THEN None
        ELSE Fold(LAMBDA t, id : CopyToSpare(t, by, id, view.segments[id]), s, Ascending(ids))

OnRelist(s, by, m) ==
    LET view == Front(s, by).view
        rest == Only(m.seen.replicas, s.live \ Members(m.holders))
    IN  IF Repaired /\ ~(m.id \in Ids(view) /\ view.segments[m.id] = m.seen) THEN s  \* REP-15
        ELSE Command(s, by, Move(view, m.id, m.holders \o rest))

\* The coordinator cuts the copies that are longer than its own view says, without a refresh.
Trim(s, by) ==
    LET view == Front(s, by).view
        Long(id) == LET segment == view.segments[id]
                    IN  IF IsActive(segment) \/ ~(Members(segment.replicas) \subseteq s.live) THEN {}
                        ELSE {b \in Members(segment.replicas) :
                                  HasCopy(s, id, b) /\ End(s.disks[id][b]) > Edge(segment)}
        ids == {id \in Ids(view) : Long(id) # {}}
        CutAll(t, id) ==
            Fold(LAMBDA u, b : Store(u, id, b, Cut(u.disks[id][b], Edge(view.segments[id]))),
                 t, Ascending(Long(id)))
    IN  IF ids = {} THEN None ELSE Fold(CutAll, s, Ascending(ids))

ExpireSegment(s, by, id) ==
    LET values == {r.value : r \in UNION {Listed(s, id, b) : b \in Brokers}}
        told   == [Tell(s, by, Delete(id)) EXCEPT !.expired = @ \cup values]
        copies == Copies(s, id)
    IN  IF id \in ActiveIds(s.control) \/ id \notin DOMAIN s.disks THEN told
        ELSE [told EXCEPT !.disks[id] =
                IF ~Repaired THEN Without(copies, s.live)
                ELSE [b \in DOMAIN copies |-> IF b \in s.live THEN OnlyLatch(copies[b]) ELSE copies[b]]]

\* Retention removes the oldest sealed segments of each range until no bytes are left, newest first.
Expire(before, by) ==
    LET s    == CatchUp(before, by)
        view == Front(s, by).view
        Old(r) == {id \in IdsOf(view, r) : \E later \in IdsOf(view, r) :
                      /\ IsSealed(view, id) /\ view.segments[later].size > 0
                      /\ \/ view.segments[id].start < view.segments[later].start
                         \/ view.segments[id].start = view.segments[later].start /\ id <= later}
        NewestFirst(ids) == Fold(LAMBDA all, id : <<id>> \o all, <<>>, Ascending(ids))
        old  == Fold(LAMBDA all, r : all \o NewestFirst(Old(r)), <<>>, [r \in Ranges |-> r])
    IN  IF old = <<>> THEN None ELSE Fold(LAMBDA t, id : ExpireSegment(t, by, id), s, old)

-----------------------------------------------------------------------------
(* Consuming (reading.py). A read returns records, or None for an error.   *)

ReadCopy(s, id, b, from, until) ==
    IF b \notin s.live THEN None
    ELSE IF from < Copy(s, id, b, 0).start THEN None
    ELSE SelectSeq(Copy(s, id, b, 0).records, LAMBDA r : from <= r.offset /\ r.offset < until)

ReadSegment(s, front, id, from) ==
    LET segment == front.view.segments[id]
        until   == IF ~IsActive(segment) THEN Edge(segment)
                   ELSE IF Repaired THEN Horizon(front, RangeOf(id)) ELSE from + 99
        Reply(b) == ReadCopy(s, id, b, from, until)
        first   == Reply(segment.replicas[1])
        serving == SelectSeq(segment.replicas, LAMBDA b : Reply(b) # None /\ Reply(b) # <<>>)
    IN  IF ~Repaired THEN first
        ELSE IF from >= until THEN <<>>
        ELSE IF IsActive(segment)
             THEN (IF first = <<>> /\ from < front.at[RangeOf(id)].durable THEN None ELSE first)
        ELSE IF serving = <<>> THEN None ELSE Reply(serving[1])  \* REP-9

\* A range's stream has its ancestors' records, and then its own. A cursor is <<source, offset>>.
RECURSIVE Page(_, _, _, _, _)
Page(s, front, r, cursor, found) ==
    LET view    == front.view
        source  == Append(view.ranges[r].parents, r)[cursor[1]]
        at      == cursor[2]
        From(id) == Max(at, view.segments[id].start)
        ids     == {id \in IdsOf(view, source) :
                       IsActive(view.segments[id]) \/ From(id) < Edge(view.segments[id])}
        id      == Lowest({i \in ids : \A j \in ids : From(i) <= From(j)})
        records == IF at >= Horizon(front, source) \/ ids = {} THEN <<>>
                   ELSE ReadSegment(s, front, id, From(id))
        kept    == SelectSeq(records, LAMBDA one : source = r \/ Covers(view.ranges[r], one.key))
        floor   == IF IdsOf(view, r) = {} THEN at ELSE Lowest({From(i) : i \in IdsOf(view, r)})
    IN  IF records = None THEN None
        ELSE IF records # <<>>
             THEN Page(s, front, r, <<cursor[1], records[Len(records)].offset + 1>>, found \o kept)
        ELSE IF source = r THEN [cursor |-> <<cursor[1], floor>>, records |-> found]
        ELSE IF ~Repaired /\ front.at[source].unrecovered /\ ids # {} THEN None  \* REP-8
        ELSE Page(s, front, r, <<cursor[1] + 1, 0>>, found)

\* One page has room for all records.
ConsumeRange(before, front, r) ==
    LET s      == before.s
        cursor == IF r \in DOMAIN s.cursors THEN s.cursors[r] ELSE <<1, 0>>
        page   == IF front.at[r].unrecovered THEN None ELSE Page(s, front, r, cursor, <<>>)
        Add(values, one) == IF one.value \in Members(values) THEN values ELSE Append(values, one.value)
    IN  IF page = None THEN [before EXCEPT !.isServed = FALSE]
        ELSE [before EXCEPT !.s.cursors = Put(@, r, page.cursor), !.s.delivered = Fold(Add, @, page.records)]

Consume(s, by) ==
    LET front == Front(s, by)
        read  == Fold(LAMBDA t, r : ConsumeRange(t, front, r), [s |-> s, isServed |-> TRUE],
                      Ascending(ActiveRanges(front.view)))
        got   == Members(read.s.delivered) \cup s.expired
    IN  IF ~read.isServed THEN read.s
        ELSE [read.s EXCEPT !.withheld = @ \cup {a \in s.acknowledged : a.f = by.f /\ a.value \notin got}]

-----------------------------------------------------------------------------
(* Faults.                                                                 *)

Stop(s, b) == IF s.live = Brokers THEN [s EXCEPT !.live = @ \ {b}] ELSE None

Restart(s, by) ==
    LET fresh == [s EXCEPT !.restarts[by.f] = @ + 1, !.fronts[by.f] = NewFront(@.brokers, s.control)]
    IN  Recover(fresh, By(fresh, by.f))

FailFence(s, by) ==
    LET failed == {m \in s.network : m.by = by /\ m.kind \in {"fence", "seal"}}
        ids    == {IF m.kind = "fence" THEN m.body.id ELSE m.body.roll.id : m \in failed}
        Forget(t, id) == [t EXCEPT !.fronts[by.f].at[RangeOf(id)] = ClearFencing(@, id)]
    IN  IF failed = {} THEN None ELSE Fold(Forget, [s EXCEPT !.network = @ \ failed], Ascending(ids))

Lose(s, m) == [s EXCEPT !.network = @ \ {m}]

-----------------------------------------------------------------------------
(* All steps.                                                              *)

Arrive(before, m) ==
    LET s == Lose(before, m)
    IN  CASE m.kind = "append"       -> OnAppend(s, m.by, m.body)
          [] m.kind = "replicate"    -> OnReplicate(s, m.by, m.body)
          [] m.kind = "fence"        -> OnFence(s, m.by, m.body)
          [] m.kind = "copy_tail"    -> CopyTail(s, m.body.id, m.body.log, m.body.to)
          [] OTHER -> IF m.by # By(s, m.by.f) THEN s ELSE  \* a restarted frontend hears no answer
             CASE m.kind = "acknowledge"  -> OnAcknowledge(s, m.by, m.body)
               [] m.kind = "refuse"       -> OnRefuse(s, m.by, m.body)
               [] m.kind = "seal"         -> OnSeal(s, m.by, m.body)
               [] m.kind = "install"      -> OnInstall(s, m.by, m.body)
               [] m.kind = "fence_next"   -> OnFenceNext(s, m.by, m.body)
               [] m.kind = "seal_highest" -> OnSealHighest(s, m.by, m.body)
               [] m.kind = "relist"       -> OnRelist(s, m.by, m.body)

Spend(name, after) ==
    /\ name \in DOMAIN budget
    /\ budget[name] > 0
    /\ \E next \in {after} : next # None /\ state' = next  \* evaluates `after` once
    /\ budget' = [budget EXCEPT ![name] = @ - 1]

Init == state = Start /\ budget = Budget

Next ==
    \/ \E m \in state.network : \/ state' = Arrive(state, m) /\ UNCHANGED budget
                                \/ Spend("lose", Lose(state, m))
    \/ \E f \in Frontends : \E by \in {By(state, f)} :
          \/ \E key \in {0, 3} : Spend("produce", Produce(state, by, key))
          \/ Spend("consume", Consume(state, by))
          \/ \E r \in {Root, Left, Right} : Spend("split", SplitOrMerge(state, by, <<r>>))
          \/ Spend("merge", SplitOrMerge(state, by, <<Left, Right>>))
          \/ Spend("roll", Roll(state, by))
          \/ Spend("send_fences", SendFences(state, by))
          \/ Spend("refresh", Refresh(state, by))
          \/ Spend("notice", Notice(state, by))
          \/ \E suspects \in {{1}, {}} : Spend("fail_over", FailOver(state, by, suspects))
          \/ Spend("seal_orphans", SealOrphans(state, by))
          \/ Spend("heal", Heal(state, by))
          \/ Spend("trim", Trim(state, by))
          \/ Spend("expire", Expire(state, by))
          \/ Spend("restart", Restart(state, by))
          \/ Spend("fail_fence", FailFence(state, by))
          \/ \E b \in {1, 2} : Spend("stop", Stop(state, b))

Symmetry == Permutations(Frontends)

-----------------------------------------------------------------------------
(* Safety: ALWAYS of invariants.py.                                        *)

AcknowledgedIsDurable(s) ==
    \A a \in s.acknowledged : a.value \in s.expired \/
        Cardinality({c \in IdsOf(s.control, a.range) \X Brokers :
            [value |-> a.value, key |-> a.key, offset |-> a.offset] \in Listed(s, c[1], c[2])}) >= Majority

OffsetsAreUnique(s) == \A a, b \in s.acknowledged : a.range = b.range /\ a.offset = b.offset => a = b

DeliveredIsFinal(s) ==
    \A value \in Members(s.delivered) \ s.expired :
        \E id \in Ids(s.control), b \in Brokers : \E r \in Listed(s, id, b) : r.value = value

KeysKeepTheirOrder(s) ==
    \A pair \in s.ordered : \A later \in DOMAIN s.delivered :
        s.delivered[later] = pair[2] /\ pair[1] \notin s.expired =>
            \E earlier \in 1..later : s.delivered[earlier] = pair[1]

OwnWritesAreServed(s) == s.withheld = {}

IsSafe(s) == /\ AcknowledgedIsDurable(s) /\ OffsetsAreUnique(s) /\ DeliveredIsFinal(s)
             /\ KeysKeepTheirOrder(s) /\ OwnWritesAreServed(s)

Always == IsSafe(state)

-----------------------------------------------------------------------------
(* Recovery: `settled` and AT_REST of invariants.py.                       *)

RECURSIVE Drained(_)
Drained(s) == IF s.network = {} THEN s ELSE Drained(Arrive(s, CHOOSE m \in s.network : TRUE))

\* A frontend takes an action if it can, and all that follows from it arrives.
Run(s, f, Action(_, _)) ==
    LET after == Action(s, By(s, f)) IN IF after = None THEN s ELSE Drained(after)

First  == CHOOSE f \in Frontends : TRUE
Second == CHOOSE f \in Frontends : f # First
RunBoth(s, Action(_, _)) == Run(Run(s, First, Action), Second, Action)

Settled(s) ==
    LET fenced == RunBoth(RunBoth(s, Notice), SendFences)
        failed == Run(fenced, First, LAMBDA t, by : FailOver(t, by, {}))
        healed == Run(Run(failed, First, SealOrphans), First, Heal)
    IN  RunBoth(RunBoth(healed, Refresh), Refresh)

ProduceOne(s, by) == Produce(s, by, 0)

ConsumerCatchesUp(s) ==
    \A f \in Frontends :
        {a.value : a \in s.acknowledged} \ s.expired \subseteq Members(Run(s, f, Consume).delivered)

NewConsumerCatchesUp(s) == ConsumerCatchesUp([s EXCEPT !.cursors = <<>>, !.delivered = <<>>])

ProduceSucceeds(s) == \A f \in Frontends : Run(s, f, ProduceOne).acknowledged # s.acknowledged

SplitSucceeds(s) ==
    \A f \in Frontends :
        Left \in DOMAIN Run(s, f, LAMBDA t, by : SplitOrMerge(t, by, <<Root>>)).control.ranges

OwedRollBlocksNothing(s) ==
    \A f \in Frontends : (\E r \in Ranges : s.fronts[f].at[r].roll # None) =>
        ActiveIds(Run(RunBoth(s, ProduceOne), f, Roll).control) = {}

SealedRecordsAreHeld(s) ==
    \A id \in Ids(s.control) \ ActiveIds(s.control) :
        LET segment == s.control.segments[id]
        IN  \E b \in Members(segment.replicas) : End(Copy(s, id, b, segment.start)) >= Edge(segment)

\* A produce that is not acknowledged leaves no trace here. ProduceSucceeds reports it.
Written(s, f) ==
    LET after == Run(s, f, ProduceOne) IN IF after.acknowledged = s.acknowledged THEN s ELSE after

NewRecordIsRead(s) ==
    (Ids(s.control) # {} \/ s.produced > 0) =>
        ConsumerCatchesUp(RunBoth(Written(Written(s, First), Second), Refresh))

AtRest ==
    state.network = {} =>
        \E s \in {Settled(state)} :
            /\ IsSafe(s) /\ ConsumerCatchesUp(s) /\ NewConsumerCatchesUp(s)
            /\ ProduceSucceeds(s) /\ SplitSucceeds(s) /\ OwedRollBlocksNothing(s)
            /\ SealedRecordsAreHeld(s) /\ NewRecordIsRead(s)
=============================================================================
