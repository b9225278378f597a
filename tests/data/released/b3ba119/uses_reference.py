"""Two frontends, a roll, a refusal, a page: prints facts that must stay."""
from reference import commanding, frontend, producing, ranges, reading, refreshing, rolling, store, vnodes
from spec.replies import Appended, Eof, Sealed
from spec.vocabulary import START, Count, Millis, RangeId, Record, Sequence, TopicName

truth = vnodes.single()
logs = {}

def tell(view, command):
    global truth
    truth, view, reply = commanding.authoritative(truth, view, command, Millis(0))
    return view, reply

def replicate(dispatch):
    log = logs.get(dispatch.segment_id, store.Log(dispatch.base_offset))
    logs[dispatch.segment_id], answer = store.append(log, dispatch.records)
    return answer

def read(_broker, segment_id, offset, count):
    return store.read(logs[segment_id], offset, count) if segment_id in logs else Eof()

T = TopicName("t")
f1 = frontend.open(brokers=("a", "b"), view=truth, segment_max_bytes=41)
f1, made = ranges.create_topic(f1, T, 4, tell)
r0 = RangeId(T, Sequence(0))
f1, first = producing.produce(f1, T, [Record(b"k", b"v1"), Record(b"k", b"v2")], replicate, tell)
f2 = frontend.open(brokers=("a", "b"), view=truth, segment_max_bytes=41)
f2, _ = producing.produce(f2, T, [Record(b"k", b"v3")], replicate, tell)
f1, (roll,) = rolling.fences_to_send(f1, Millis(5), Millis(10))
logs[roll.segment_id], end, size = store.fence(logs[roll.segment_id])
f1, recorded = rolling.record_fence(f1, roll, end, size, Millis(6), tell)
f2, refused = producing.produce(f2, T, [Record(b"k", b"v4")], replicate, tell)
f2 = refreshing.drop_stale_active_segments(refreshing.put_cache(f2, truth))
f2, again = producing.produce(f2, T, [Record(b"k", b"v4")], replicate, tell)
f1 = refreshing.drop_stale_active_segments(refreshing.put_cache(f1, truth))
f1 = refreshing.seed_range_state(f1, r0, f2.offsets[r0], Sequence(2))
page = reading.read_consume(f1, r0, START, Count(10), read)
print(made, [p.last for p in first.placements], end, size, recorded, type(refused).__name__, [p.first for p in again.placements])
print([r.value for r in page.records], page.cursor, page.skips)
