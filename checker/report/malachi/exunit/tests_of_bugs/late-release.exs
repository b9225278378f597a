alias Malachi.Wire

cluster_of([:a, :b, :c])

finding "a release that timed out does not lift a later legal hold",
        "it is handled before the later hold" do
  topic = topic(rig)
  :ok = ask(rig, :a, :hold, topic, "first case")
  pause(rig, :b, :broker)
  {:error, "timeout" <> _} = ask(rig, :b, :release, topic, nil)
  :ok = ask(rig, :a, :release, topic, nil)
  unless trigger, do: resume(rig, :b, :broker) && Process.sleep(1_000)
  :ok = ask(rig, :a, :hold, topic, "second case")
  resume(rig, :b, :broker)
  Process.sleep(3_500)

  {0, hold} = admin(rig, :c, Wire.get_topic_hold_key(), Wire.encode_topic_hold_topic_req(topic))
  assert %{reason: "second case"} = Wire.decode_topic_hold_resp(hold)
end
