cluster_of([:a])

finding "a produce succeeds after a restart", "no empty segment, then a produce" do
  topic = sealed_and_restarted(rig, trigger)
  assert produce(rig, topic, "r1") == :ok
  assert seen(read_until(reader(topic), rig, "r1")) == {~w(r0 r1), nil, 0}
end

finding "a child's consumer gets the parent's last segment", "no empty segment, then a split" do
  topic = sealed_and_restarted(rig, trigger)
  split(rig, :a, topic, 0)
  child = owner(rig, topic)
  :ok = produce(rig, topic, "r1", range: child)
  assert seen(read_until(reader(topic, child), rig, "r1")) == {~w(r0 r1), nil, 0}
end

defp sealed_and_restarted(rig, empty_first?) do
  topic = topic(rig)
  if empty_first?, do: idle_roll(rig, topic)
  :ok = produce(rig, topic, "r0")
  roll(rig, :a, topic)
  restart(rig, :a)
  topic
end
