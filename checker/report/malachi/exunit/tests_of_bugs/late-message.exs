alias Malachi.Wire

cluster_of([:a, :b, :c])

finding "a commit that timed out does not undo a later one", "it is handled before the later one" do
  topic = topic(rig)
  :ok = produce(rig, topic, "r0")
  first = read_until(reader(topic), rig, "r0")
  :ok = produce(rig, topic, "r1")
  second = read_until(first, rig, "r1")

  # The Raft leader's node coordinates the group, so another node stalls.
  {:ok, _, {_, leader}} = :ra.members({on(rig, :a, Application, :get_env, [:malachi, :log_cluster]), host(rig, :a)})
  [slow, other] = Enum.reject(rig.names, &(host(rig, &1) == leader))
  member = %{topic: topic, group: "g", member: "m"}
  {0, joined} = admin(rig, other, Wire.join_group_key(), Wire.encode_join_group_req(member))
  member = Map.put(member, :generation, Wire.decode_assignment_resp(joined).generation)

  commit = fn %{start: {:position, token}} ->
    Wire.encode_commit_offsets_req(Map.put(member, :positions, [%{range: 0, position: token}]))
  end

  socket = connect(rig, slow)
  pause(rig, slow, :broker)
  :ok = :gen_tcp.send(socket, Wire.encode_request(Wire.commit_offsets_key(), 2, commit.(first)))
  Process.sleep(5_500)
  unless trigger, do: resume(rig, slow, :broker) && Process.sleep(1_000)
  admin(rig, other, Wire.commit_offsets_key(), commit.(second))
  resume(rig, slow, :broker)
  Process.sleep(3_500)

  :ok = produce(rig, topic, "r2")
  assert seen(read_until(%{reader(topic) | start: {:committed, "g"}}, rig, "r2")) == {~w(r2), nil, 0}
end
