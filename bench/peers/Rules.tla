------------------------------- MODULE Rules -------------------------------
(***************************************************************************)
(* The pure functions of Malachi's protocol, for one topic. They are       *)
(* written anew, after those in reference/. Each `IF Repaired` names the   *)
(* repair of spec/repairs.md that makes the difference.                    *)
(*                                                                         *)
(* Ranges are numbered from 1. The id 203 is the segment 3 of the range 2. *)
(* All records have one size, so a size counts records.                    *)
(***************************************************************************)
EXTENDS Integers, Sequences, FiniteSets, TLC

CONSTANTS Repaired,  \* FALSE: the documented protocol. TRUE: the repaired one.
          Ranges,    \* the numbers of all ranges that a run may create
          None       \* a model value

Brokers  == 1..4
Replicas == 3
Majority == 2
Unknown  == -1  \* a number that is not there; it is below every other
Root  == 1
Left  == 2
Right == 3

Max(a, b)      == IF a > b THEN a ELSE b
Highest(set)   == CHOOSE x \in set : \A y \in set : y <= x
Lowest(set)    == CHOOSE x \in set : \A y \in set : y >= x
Members(seq)   == {seq[i] : i \in DOMAIN seq}
Only(seq, set) == SelectSeq(seq, LAMBDA x : x \in set)
Put(map, key, value) == (key :> value) @@ map
Without(map, keys)   == [k \in DOMAIN map \ keys |-> map[k]]

RECURSIVE Ascending(_)
Ascending(set) == IF set = {} THEN <<>> ELSE <<Lowest(set)>> \o Ascending(set \ {Lowest(set)})

\* Op(Op(Op(start, seq[1]), seq[2]), ...)
Fold(Op(_, _), start, seq) ==
    LET upTo[i \in 0..Len(seq)] == IF i = 0 THEN start ELSE Op(upTo[i - 1], seq[i])
    IN  upTo[Len(seq)]

-----------------------------------------------------------------------------
(* The store (store.py). A log is one broker's copy of a segment.          *)

EmptyLog(start) == [start |-> start, records |-> <<>>, latch |-> None, move |-> 0]
End(log)      == log.start + Len(log.records)
IsFenced(log) == log.latch # None
Latched(log)  == [log EXCEPT !.latch = [end |-> End(log), size |-> Len(log.records)]]
Fenced(log)   == IF IsFenced(log) THEN log ELSE Latched(log)
Appended(log, batch) ==
    [log EXCEPT !.records = Append(@, [value |-> batch.value, key |-> batch.key, offset |-> End(log)])]
CaughtUp(log, source) ==
    [log EXCEPT !.records = @ \o SubSeq(source.records, Len(@) + 1, Len(source.records))]
Cut(log, edge) == Latched([log EXCEPT !.records = SelectSeq(@, LAMBDA r : r.offset < edge)])
OnlyLatch(log) == [EmptyLog(Fenced(log).latch.end) EXCEPT !.latch = Fenced(log).latch]  \* REP-18

-----------------------------------------------------------------------------
(* The control plane (controlplane.py). A view has ranges and segments.    *)

FirstView == [ranges   |-> <<[from |-> 0, to |-> 4, parents |-> <<>>, isActive |-> TRUE]>>,
              segments |-> <<>>]

RangeOf(id)        == id \div 100
IsActive(segment)  == segment.size = Unknown
Edge(segment)      == segment.start + segment.length
Ids(view)          == DOMAIN view.segments
IdsOf(view, r)     == {id \in Ids(view) : RangeOf(id) = r}
ActiveIds(view)    == {id \in Ids(view) : IsActive(view.segments[id])}
HeadsOf(view, r)   == {id \in ActiveIds(view) : RangeOf(id) = r}  \* at most one
IsSealed(view, id) == id \in Ids(view) /\ ~IsActive(view.segments[id])
ActiveRanges(view) == {r \in DOMAIN view.ranges : view.ranges[r].isActive}
Edges(view, r)     == {Edge(view.segments[id]) : id \in IdsOf(view, r)}
Covers(range, key) == range.from <= key /\ key < range.to

Register(id, replicas, start) == [is |-> "register", id |-> id, replicas |-> replicas, start |-> start]
Seal(id, length, size)        == [is |-> "seal", id |-> id, length |-> length, size |-> size]
Delete(id)                    == [is |-> "delete", id |-> id]
Reshape(parents)              == [is |-> "reshape", parents |-> parents]  \* a split or a merge
Move(view, id, replicas) ==
    [is |-> "move", id |-> id, replicas |-> replicas,
     seen |-> IF Repaired THEN <<view.segments[id].replicas, view.segments[id].moves>> ELSE None]

Accepts(view, c) ==
    CASE c.is = "register" ->
            LET r == RangeOf(c.id)
            IN  /\ r \in ActiveRanges(view) /\ c.id \notin Ids(view) /\ HeadsOf(view, r) = {}
                /\ IdsOf(view, r) # {} => c.start = Highest(Edges(view, r))
                /\ Repaired => \A id \in IdsOf(view, r) : id < c.id  \* REP-10
      [] c.is = "seal"    -> c.id \in ActiveIds(view)
      [] c.is = "delete"  -> IsSealed(view, c.id)
      [] c.is = "reshape" -> \A r \in Members(c.parents) : r \in ActiveRanges(view) /\ HeadsOf(view, r) = {}
      [] c.is = "move" ->
            /\ c.id \in Ids(view)
            /\ Repaired => LET segment == view.segments[c.id]
                           IN  /\ ~IsActive(segment)  \* REP-13
                               /\ c.seen = <<segment.replicas, segment.moves>>  \* REP-15

Children(view, parents) ==
    LET first  == view.ranges[parents[1]]
        child  == [first EXCEPT !.parents = @ \o parents]  \* two halves have the same ancestors
        middle == (first.from + first.to) \div 2
    IN  IF Len(parents) = 1 THEN <<[child EXCEPT !.to = middle], [child EXCEPT !.from = middle]>>
        ELSE <<[child EXCEPT !.to = view.ranges[parents[2]].to]>>

\* A segment that a replay registers has no opening time, which makes it another value.
ApplyAt(view, c, hasTime) ==
    IF ~Accepts(view, c) THEN view ELSE
    CASE c.is = "register" ->
            [view EXCEPT !.segments = Put(@, c.id,
                [replicas |-> c.replicas, start |-> c.start, length |-> 0, size |-> Unknown,
                 moves |-> 0, hasTime |-> hasTime])]
      [] c.is = "seal" -> [view EXCEPT !.segments[c.id].length = c.length, !.segments[c.id].size = c.size]
      [] c.is = "delete" ->
            IF Repaired /\ c.id = Highest(IdsOf(view, RangeOf(c.id)))  \* REP-10
            THEN [view EXCEPT !.segments[c.id] = [@ EXCEPT !.start = Edge(view.segments[c.id]),
                                                           !.length = 0, !.size = 0]]
            ELSE [view EXCEPT !.segments = Without(@, {c.id})]
      [] c.is = "reshape" ->
            [view EXCEPT !.ranges = Fold(LAMBDA all, r : [all EXCEPT ![r].isActive = FALSE], @, c.parents)
                                        \o Children(view, c.parents)]
      [] c.is = "move" -> [view EXCEPT !.segments[c.id].replicas = c.replicas,
                                       !.segments[c.id].moves = IF Repaired THEN @ + 1 ELSE @]
Apply(view, c) == ApplyAt(view, c, TRUE)

-----------------------------------------------------------------------------
(* A frontend (frontend.py, rolling.py). `at` is what it knows of a range. *)

NewFront(brokers, view) ==
    [brokers |-> brokers, view |-> view, journal |-> <<>>,
     at |-> [r \in Ranges |->
        [counter |-> Unknown,   \* the next offset to hand out
         nextId  |-> Unknown,   \* the lowest id that a new segment may take
         head    |-> None,      \* the segment that it writes to
         roll    |-> None,      \* the fence that it owes
         fencing |-> Unknown,   \* the segment whose fence it awaits
         unrecovered |-> FALSE, guessed |-> FALSE,
         durable |-> Unknown,   \* REP-6: a majority holds all below this offset
         closed  |-> None]]]    \* REP-5: the last segment that refused a batch

\* The frontend after the reply to its command. `control` has already seen that command.
Replied(front, control, c) ==
    LET view == IF Repaired THEN control ELSE Apply(front.view, c)  \* REP-1
    IN  IF view = front.view THEN front
        ELSE [front EXCEPT !.view = view, !.journal = Append(@, c)]

\* The same for a call that fails, and so drops the reply's view unless it has REP-1.
Refused(front, control, c) == IF Repaired THEN Replied(front, control, c) ELSE front

HasHead(at, id)      == at.head # None /\ at.head.id = id
OwesRoll(at, id)     == at.roll # None /\ at.roll.id = id
EvictHead(at, id)    == IF HasHead(at, id) THEN [at EXCEPT !.head = None] ELSE at
ClearRoll(at, id)    == IF OwesRoll(at, id) THEN [at EXCEPT !.roll = None] ELSE at
ClearFencing(at, id) == IF at.fencing = id THEN [at EXCEPT !.fencing = Unknown] ELSE at
DropRoll(at, id)     == ClearFencing(ClearRoll(at, id), id)
RaiseId(at, floor)   == [at EXCEPT !.nextId = Max(@, floor)]
LearnEnd(at, end)    == [at EXCEPT !.counter = Max(@, end), !.unrecovered = FALSE, !.guessed = FALSE]
Marked(at, end)      == IF Repaired THEN [at EXCEPT !.durable = Max(@, end)] ELSE at  \* REP-6

ContinueAt(at, id, end) == [ClearRoll(EvictHead(at, id), id) EXCEPT !.counter = end, !.guessed = FALSE]

ForgetSealed(at, id, end) ==
    IF at.head # None /\ at.head.id > id THEN ClearRoll(at, id)
    ELSE IF HasHead(at, id) \/ OwesRoll(at, id) THEN ContinueAt(at, id, end)
    ELSE at

RollOf(id, segment) == [id |-> id, primary |-> segment.replicas[1], start |-> segment.start]

RequestRoll(at, id, segment) ==
    [RaiseId(at, id + 1) EXCEPT !.roll = IF @ = None THEN RollOf(id, segment) ELSE @]

\* The roll that closes a range before a split or a merge, or None.
ActiveRoll(front, r) ==
    LET id   == Lowest(HeadsOf(front.view, r))
        head == front.at[r].head
    IN  IF HeadsOf(front.view, r) # {} THEN RollOf(id, front.view.segments[id])
        ELSE IF head # None /\ ~IsSealed(front.view, head.id) THEN RollOf(head.id, head)
        ELSE None

-----------------------------------------------------------------------------
(* Producing (producing.py). The result has a head, unless it is refused.  *)

WithHead(at, id, segment) ==
    [RaiseId(at, id + 1) EXCEPT
        !.head = [id |-> id, start |-> segment.start, replicas |-> segment.replicas, sent |-> 0]]

AdoptListed(front, r) ==
    LET id      == Lowest(HeadsOf(front.view, r))
        segment == front.view.segments[id]
        at      == front.at[r]
    IN  [front EXCEPT !.at[r] = WithHead([at EXCEPT !.guessed = @ \/ at.counter = Unknown,
                                                    !.counter = Max(@, segment.start)], id, segment)]

OpenHead(front, r, control) ==
    IF front.at[r].head # None THEN [front |-> front, control |-> control]
    ELSE IF HeadsOf(front.view, r) # {} THEN [front |-> AdoptListed(front, r), control |-> control]
    ELSE LET c == Register(Max(front.at[r].nextId, 100 * r),
                           SubSeq(Only(<<1, 2, 3, 4>>, front.brokers), 1, Replicas),
                           Max(front.at[r].counter, 0))
             after == Apply(control, c)
             told  == Replied(front, after, c)
         IN  [control |-> after,
              front |-> IF Accepts(control, c) THEN [told EXCEPT !.at[r] = WithHead(@, c.id, c)]
                        ELSE IF r \in ActiveRanges(control) /\ HeadsOf(told.view, r) # {}
                             THEN AdoptListed(told, r)
                        ELSE Refused(front, after, c)]

\* REP-4: after a sealed segment, the next one opens at its end.
AtTheEdge(at, r, view) ==
    LET last == Highest(IdsOf(view, r) \cup {Unknown})
    IN  IF IsSealed(view, last) /\ (at.head # None => at.head.id <= last)
        THEN [RaiseId(at, last + 1) EXCEPT !.head = None, !.counter = Edge(view.segments[last])]
        ELSE at

\* REP-5: the view in which a segment that has refused a batch counts as sealed.
PastTheClosed(front) ==
    LET Closed(id) == front.at[RangeOf(id)].closed
        ids == {id \in ActiveIds(front.view) : Closed(id) # None /\ id <= Closed(id).id}
    IN  Fold(LAMBDA view, id : Apply(view, Seal(id, Closed(id).end - view.segments[id].start, 0)),
             front.view, Ascending(ids))

Opened(front, r, control) ==
    IF ~Repaired THEN OpenHead(front, r, control) ELSE
    LET assumed == PastTheClosed(front)
        result  == OpenHead([front EXCEPT !.view = assumed,
                                          !.at = [q \in Ranges |-> AtTheEdge(@[q], q, assumed)]],
                            r, control)
    IN  [result EXCEPT !.front.view = IF @ = assumed THEN front.view ELSE @]

NoteRefusal(at, id, end) ==
    LET old == at.closed
        isLater == IF old = None THEN TRUE ELSE id > old.id \/ (id = old.id /\ end > old.end)
    IN  IF Repaired /\ isLater THEN [at EXCEPT !.closed = [id |-> id, end |-> end]] ELSE at

-----------------------------------------------------------------------------
(* Refreshing and healing (refreshing.py, healing.py).                     *)

DropStaleHead(at, r, view) ==
    IF at.head = None THEN at ELSE
    LET id    == at.head.id
        later == {other \in IdsOf(view, r) : other > id}
    IN  IF IsSealed(view, id) THEN ForgetSealed(at, id, Edge(view.segments[id]))
        ELSE IF r \in DOMAIN view.ranges \ ActiveRanges(view) THEN EvictHead(at, id)
        ELSE IF id \notin Ids(view) /\ later # {}
             THEN ForgetSealed(at, id, view.segments[Lowest(later)].start)
        ELSE at

DropStaleRoll(at, r, view) ==
    IF at.roll # None /\ (IsSealed(view, at.roll.id) \/ \E id \in HeadsOf(view, r) : id > at.roll.id)
    THEN DropRoll(at, at.roll.id) ELSE at

\* `journaled` is how long the journal was when `read` was read.
Installed(front, read, journaled) ==
    LET view == IF ~Repaired THEN Fold(LAMBDA v, c : ApplyAt(v, c, FALSE), read, front.journal)
                ELSE IF Len(front.journal) > journaled THEN front.view ELSE read  \* REP-2
    IN  [front EXCEPT !.view = view, !.journal = <<>>,
                      !.at = [r \in Ranges |-> DropStaleRoll(DropStaleHead(@[r], r, view), r, view)]]

\* Where an active segment ends, given the end that each live replica reports.
RecoveredEnd(segment, ends) ==
    LET primary == segment.replicas[1]
        \* What a majority holds, if each silent replica ends at `guess`.
        Held(guess) ==
            LET At(b) == IF b \in DOMAIN ends THEN ends[b] ELSE guess
                all   == Members(segment.replicas)
            IN  Highest({At(b) : b \in {c \in all :
                            Cardinality({d \in all : At(d) >= At(c)}) >= Majority}})
    IN  IF primary \notin DOMAIN ends THEN Unknown
        ELSE IF ~Repaired THEN ends[primary]
        ELSE IF Held(segment.start) = Held(ends[primary]) THEN Held(segment.start)  \* REP-6
        ELSE Unknown

Recovered(at, id, end) ==
    LET raised  == RaiseId(at, id + 1)
        isKnown == at.counter # Unknown /\ ~at.unrecovered /\ ~at.guessed
        mute    == IF isKnown THEN raised
                   ELSE [raised EXCEPT !.counter = Max(@, 0), !.unrecovered = TRUE, !.guessed = FALSE]
    IN  IF end # Unknown THEN Marked(LearnEnd(raised, end), end)
        ELSE IF Repaired /\ at.durable = Unknown THEN [mute EXCEPT !.unrecovered = TRUE]  \* REP-6
        ELSE mute

\* What a coordinator's seal or move does to the cached head.
AfterHealing(at, view, c) ==
    IF c.is = "seal"
    THEN IF IsSealed(view, c.id) THEN ForgetSealed(at, c.id, Edge(view.segments[c.id]))
         ELSE EvictHead(at, c.id)
    ELSE IF HasHead(at, c.id) /\ ~Repaired  \* REP-14
         THEN [at EXCEPT !.head.replicas = c.replicas] ELSE at

\* Below which offset a frontend serves the records of a range, or of an ancestor.
Horizon(front, r) ==
    IF ~Repaired THEN front.at[r].counter
    ELSE IF r \notin ActiveRanges(front.view) THEN Highest({0} \cup Edges(front.view, r))  \* REP-8
    ELSE Highest({0, front.at[r].durable} \cup Edges(front.view, r))  \* REP-6, REP-7
=============================================================================
