alias Malachi.Cluster.HashRing

setup do: %{rig: cluster([:a], log_vnodes: 2)}

finding "a restarted broker's first page has its record", "the vnode answers at the restart" do
  topic = "t1"
  create_topic(rig, topic)
  :ok = produce(rig, topic, "r0")
  {:ok, vnode} = HashRing.route(ring(rig), topic)
  if trigger, do: :sys.suspend({vnode, host(rig, :a)})
  crash(rig, :a, :broker)
  if trigger, do: :sys.resume({vnode, host(rig, :a)})

  first =
    session(rig, :a, fn socket ->
      wait("a page", fn ->
        page = read_on(reader(topic), socket, routes(socket, topic).version)
        page.error == nil && page
      end)
    end)

  assert first.got == ["r0"]
end
