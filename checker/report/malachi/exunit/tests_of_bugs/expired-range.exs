alias Malachi.Wire

cluster_of([:a])

finding "a consumer gets what is produced after an expiry and a restart", "no restart" do
  topic = topic(rig)
  bind(rig, :a, topic, "brief", [{"retention.max_age_ms", 1}])
  :ok = produce(rig, topic, "r0")
  %{got: ["r0"]} = reader = read_at(reader(topic), rig, :a)
  roll(rig, :a, topic)
  sweep_out(rig, topic)
  if trigger, do: restart(rig, :a)

  :ok = produce(rig, topic, "r1")
  :ok = produce(rig, topic, "r2")
  assert seen(read_until(reader, rig, "r2")) == {~w(r0 r1 r2), nil, 0}
end

finding "a new consumer gets what is produced after a purge and a restart",
        "no restart after the purge" do
  topic = topic(rig)
  for value <- ~w(old0 old1 old2), do: :ok = produce(rig, topic, value)
  roll(rig, :a, topic)
  %{start: everything} = read_at(reader(topic), rig, :a)
  admin(rig, :a, Wire.purge_topic_key(), Wire.encode_purge_topic_req(topic, everything))
  sweep_out(rig, topic)
  if trigger, do: restart(rig, :a)

  :ok = produce(rig, topic, "new0")
  :ok = produce(rig, topic, "new1")
  assert %{got: ~w(new0 new1), error: nil} = read_until(reader(topic), rig, "new1")
end

# A fix may keep the last segment, so this does not insist that it goes.
defp sweep_out(rig, topic) do
  Enum.find(1..20, fn _ ->
    sweep(rig, :a)
    Process.sleep(200)
    segments(rig, topic) == []
  end)
end
