{:module, _, view_code, _} =
  defmodule Findings.View do
    @moduledoc "Runs on a node. Swaps the broker's `:live_brokers` option, to hold a list that gossip has not corrected yet."
    def pin(refs), do: put(fn -> refs end)
    def unpin, do: put(Malachi.Application.data_plane_opts(:cluster, [])[:live_brokers])
    defp put(source), do: :sys.replace_state(Malachi.LogBroker, &%{&1 | live_brokers: source}) && :ok
  end

{:module, _, trap_code, _} =
  defmodule Findings.Trap do
    @moduledoc "Runs on a node, and fixes the outcome of a race."

    @doc "For `:sys.replace_state/2`: drops the casts that wait for a paused server."
    def lose_casts(state) do
      receive do
        {:"$gen_cast", _} -> lose_casts(state)
      after
        0 -> state
      end
    end

    @doc "Suspends the first process that makes a call, until it is told `:release`."
    def run(test, module, function, pattern) do
      Process.flag(:priority, :max)
      Code.ensure_loaded!(module)
      :erlang.trace_pattern({module, function, length(pattern)}, [{pattern, [], []}], [:local])
      :erlang.trace(:all, true, [:call])
      send(test, {self(), :set})
      receive do: ({:trace, pid, :call, _} -> :erlang.suspend_process(pid))
      send(test, {self(), :caught})
      receive do: (:release -> :ok)
    end
  end

:persistent_term.put(Findings.View, view_code)
:persistent_term.put(Findings.Trap, trap_code)

defmodule Findings.Rig do
  @moduledoc """
  Whole Malachi nodes, each an OS process of its own, and a client that uses only their TCP ports.

  Nothing in a node is replaced: membership, `ra`, healing and retention run on their default timers.
  Nodes are called `:a`, `:b` and so on. The first of them that is up heals and sweeps.

  Malachi has no setting for the address of its listeners, so the nodes listen as those of its own tests do.
  `pause` is `:sys.suspend`, and fixes the order of messages. With `FINDINGS_LOG=1`, the nodes print their logs.
  """
  alias Malachi.{BrokerServer, Metadata, Wire}
  alias Malachi.Cluster.{HashRing, MembershipServer, MetadataServer, Placement, ReplicationServer}
  alias Malachi.Cluster.{ReshardCoordinator, ReshardPlan, RetentionCoordinator}
  alias Malachi.Log.Record
  alias Malachi.Test.{StreamTCP, TCPHelper}

  @servers %{
    broker: Malachi.LogBroker,
    store: Malachi.LogReplication,
    membership: Malachi.LogMembership,
    healer: Malachi.LogHealer,
    ring: Malachi.LogRing,
    audit: Malachi.AuditLog
  }
  @vm ~w(+S 1 +SDcpu 1 +sbwt none +sbwtdcpu none +sbwtdio none)c

  ## Tests

  @doc "Starts nodes for all tests of a module, and restores them before each."
  defmacro cluster_of(names, settings \\ []) do
    quote do
      setup_all do: %{rig: cluster(unquote(names), unquote(settings))}
      setup %{rig: rig}, do: restore(rig)
    end
  end

  @doc "Defines a test and its control. The body gets `rig`, and `trigger`, which is false in the control."
  defmacro finding(title, control, do: body) do
    quote do
      for {kind, text} <- [trigger: unquote(title), control: "control of \"#{unquote(title)}\": #{unquote(control)}"] do
        @tag kind: kind
        test text, %{rig: var!(rig), kind: kind, finding: bug} do
          var!(trigger) = kind == :trigger
          _ = var!(trigger)
          explained(kind, bug, @harm, fn -> unquote(body) end)
        end
      end
    end
  end

  @doc "Runs a test, and says what a failure means. Only a failed assertion outside the control shows a bug."
  def explained(kind, bug, harm, test) do
    test.()
  rescue
    error in ExUnit.AssertionError ->
      meaning =
        if kind == :trigger,
          do: "The bug #{bug} shows. #{harm}Its cause and fix: malachi-model findings #{bug}",
          else: "The control failed, so its test says nothing about #{bug}."

      reraise %{error | message: "#{meaning}\n#{error.message}"}, __STACKTRACE__
  catch
    class, reason ->
      cause = Exception.format_banner(class, reason, __STACKTRACE__)
      reraise "The setup failed, so this says nothing about #{bug}.\n#{cause}", __STACKTRACE__
  end

  ## Nodes

  @doc "Starts nodes with these settings of Malachi, and these further arguments of their VMs."
  def cluster(names, settings \\ [], vm \\ []) do
    id = "findings#{System.pid()}x#{System.unique_integer([:positive])}"
    rig = %{id: id, names: names, dir: Path.join(System.tmp_dir!(), id), settings: settings, vm: @vm ++ vm}

    ExUnit.Callbacks.on_exit(fn ->
      kill(rig, names)
      File.rm_rf(rig.dir)
    end)

    start(rig, names)
    rig
  end

  def host(rig, name), do: :"#{rig.id}_#{name}@127.0.0.1"
  def up?(rig, name), do: host(rig, name) in Node.list(:connected)
  def up(rig), do: Enum.filter(rig.names, &up?(rig, &1))
  def on(rig, name, module, fun, args), do: :erpc.call(host(rig, name), module, fun, args, 60_000)
  def server(rig, name, kind), do: {@servers[kind], host(rig, name)}
  def log_dir(rig, name), do: Path.join([rig.dir, "#{name}", "log"])
  def copy_dir(rig, name, segment_id), do: Malachi.Storage.Layout.segment_directory(log_dir(rig, name), segment_id)

  @doc "Starts the nodes together, and waits until all nodes that are up see each other."
  def start(rig, names) do
    names = List.wrap(names)
    Enum.each(names, &start_vm(rig, &1))

    names
    |> Enum.map(&Task.async(fn -> boot(rig, &1, 3) end))
    |> Task.await_many(240_000)

    settle(rig)
  end

  # Up to v0.28.3, nodes that start together can fail to form their Raft group, and have to start again.
  defp boot(rig, name, tries) do
    with {:error, reason} <- on(rig, name, Application, :ensure_all_started, [:malachi]) do
      if tries == 1, do: raise("the node #{name} does not start: #{inspect(reason)}")
      kill(rig, name)
      start_vm(rig, name)
      boot(rig, name, tries - 1)
    end
  end

  defp start_vm(rig, name) do
    short = ~c"#{rig.id}_#{name}"
    wait("the name to be free", fn -> :erl_epmd.port_please(short, ~c"127.0.0.1") == :noport end)
    {:ok, _, _} = :peer.start(%{name: short, host: ~c"127.0.0.1", longnames: true, args: rig.vm, wait_boot: 60_000})
    on(rig, name, :code, :add_paths, [:code.get_path()])

    for module <- [Findings.View, Findings.Trap],
        do: on(rig, name, :code, :load_binary, [module, ~c"rig_helper.exs", :persistent_term.get(module)])

    :persistent_term.put({:os_pid, host(rig, name)}, on(rig, name, System, :pid, []))
    level = if System.get_env("FINDINGS_LOG"), do: :info, else: :emergency

    env =
      Application.get_all_env(:malachi)
      |> Keyword.merge(
        log_nodes: Enum.map(rig.names, &host(rig, &1)),
        advertised_host: "findings.test",
        log_data_dir: log_dir(rig, name),
        ra_data_dir: Path.join([rig.dir, "#{name}", "ra"]),
        segment_prealloc_bytes: 65_536
      )
      |> Keyword.merge(rig.settings)

    others = [logger: [level: level], opentelemetry: [traces_exporter: :none], argon2_elixir: [t_cost: 1, m_cost: 8]]
    on(rig, name, Application, :put_all_env, [[{:malachi, env} | others], [persistent: true]])
    {:ok, _} = on(rig, name, Application, :ensure_all_started, [:logger])
    on(rig, name, :logger, :set_handler_config, [:default, :level, level])
  end

  @doc "Ends the nodes' processes at once, without a shutdown."
  def kill(rig, names) do
    names = Enum.filter(List.wrap(names), &up?(rig, &1))
    for name <- names, do: signal(rig, name, "KILL")
    wait("nodes to end", fn -> not Enum.any?(names, &up?(rig, &1)) end)
  end

  def signal(rig, name, signal),
    do: System.cmd("sh", ["-c", "kill -#{signal} #{:persistent_term.get({:os_pid, host(rig, name)})}"])

  def restart(rig, name) do
    kill(rig, name)
    start(rig, name)
  end

  def live_at(rig, name) do
    alive = MembershipServer.alive_members(server(rig, name, :membership))
    Enum.filter(rig.names, &(server(rig, &1, :membership) in alive))
  end

  @doc "Waits for membership to agree with the truth, and for every broker to have taken that over."
  def settle(rig) do
    wait("membership", fn -> Enum.all?(up(rig), &(live_at(rig, &1) == up(rig))) end)
    Process.sleep(1_300)
  end

  @doc "Undoes every pause and starts every node that is down, for the next test."
  def restore(rig) do
    for name <- up(rig), do: signal(rig, name, "CONT")
    for name <- up(rig), {kind, id} <- @servers, on(rig, name, Process, :whereis, [id]), do: resume(rig, name, kind)
    for name <- up(rig), do: on(rig, name, Findings.View, :unpin, [])
    start(rig, rig.names -- up(rig))
  end

  def pin_view(rig, name, live) do
    on(rig, name, Findings.View, :pin, [Enum.map(live, &server(rig, &1, :store))])
    Process.sleep(1_300)
  end

  def pause(rig, name, kinds), do: for(kind <- List.wrap(kinds), do: :sys.suspend(server(rig, name, kind), 30_000))
  def resume(rig, name, kinds), do: for(kind <- List.wrap(kinds), do: :sys.resume(server(rig, name, kind), 30_000))

  @doc "Crashes one server, whose mailbox is lost, and waits for its supervisor to replace it."
  def crash(rig, name, kind) do
    pid = fn -> on(rig, name, Process, :whereis, [@servers[kind]]) end
    old = pid.()
    Process.exit(old, :kill)
    wait("a new #{kind}", fn -> pid.() not in [nil, old] end)
    :sys.get_status(server(rig, name, kind), 30_000)
  end

  @doc "Holds the first process of a node that calls a function with arguments that match a pattern."
  def trap(rig, name, module, function, pattern) do
    trap = Node.spawn(host(rig, name), Findings.Trap, :run, [self(), module, function, pattern])
    receive do: ({^trap, :set} -> trap)
  end

  def caught?(trap) do
    receive do
      {^trap, :caught} -> true
    after
      20_000 -> false
    end
  end

  def wait(what, check, ms \\ 40_000) do
    deadline = System.monotonic_time(:millisecond) + ms

    Stream.repeatedly(check)
    |> Enum.find(fn result ->
      unless result do
        if System.monotonic_time(:millisecond) > deadline, do: raise("the setup gave up waiting for #{what}")
        Process.sleep(50)
      end

      result
    end)
  end

  @doc "Repeats `look` until it gives `wanted`, or for `ms`. Returns its last result."
  def eventually(wanted, look, ms \\ 12_000) do
    result = look.()

    if result == wanted or ms <= 0 do
      result
    else
      Process.sleep(500)
      eventually(wanted, look, ms - 500)
    end
  end

  ## What an operator or a background job does

  @doc "Creates a topic with a name for which placement gives `want`, a map of `{range, segment}` to leading nodes."
  def topic(rig, want \\ %{}) do
    topic =
      Stream.repeatedly(fn -> "t#{System.unique_integer([:positive])}" end)
      |> Enum.find(fn topic ->
        Enum.all?(want, fn {{range, segment}, heads} ->
          List.starts_with?(placed(rig, {{topic, range}, segment}), List.wrap(heads))
        end)
      end)

    admin(rig, hd(up(rig)), Wire.create_topic_key(), Wire.encode_create_topic_req(topic, 8))

    for name <- up(rig),
        do: wait("the topic", fn -> BrokerServer.active_range_ids(server(rig, name, :broker), topic) != [] end)

    topic
  end

  def placed(rig, segment_id) do
    {:ok, refs} = Placement.place(segment_id, Enum.map(rig.names, &server(rig, &1, :store)), 3, [])
    for ref <- refs, do: Enum.find(rig.names, &(server(rig, &1, :store) == ref))
  end

  def request(rig, name, key, payload),
    do: session(rig, name, {"admin", "admin123"}, &TCPHelper.request(&1, key, 2, payload))

  def admin(rig, name, key, payload), do: {0, _} = request(rig, name, key, payload)

  def bind(rig, name, topic, policy, fields) do
    admin(rig, name, Wire.define_policy_key(), Wire.encode_define_policy_req(policy, fields))
    admin(rig, name, Wire.bind_topic_policy_key(), Wire.encode_bind_topic_policy_req(topic, policy))
  end

  @doc "The segments of a range as the Raft log has them, oldest first. For setup only: no test asserts on this."
  def segments(rig, topic, range \\ 0) do
    name = List.last(up(rig))
    cluster = {on(rig, name, Application, :get_env, [:malachi, :log_cluster]), host(rig, name)}

    wait("the control plane", fn ->
      case on(rig, name, MetadataServer, :query, [cluster, &Function.identity/1]) do
        {:ok, metadata} -> metadata |> Metadata.segments_of_range({topic, range}) |> Enum.sort_by(& &1.id)
        _ -> nil
      end
    end)
  end

  def active(rig, topic), do: Enum.find(segments(rig, topic), &(&1.state == :active))
  def await_seal(rig, topic), do: wait("a seal", fn -> active(rig, topic) == nil end)

  @doc "The call with which the retention sweep rolls a segment by age, without the wait for that age."
  def ask_roll(rig, name, topic), do: BrokerServer.request_rolls(server(rig, name, :broker), [active(rig, topic)])

  def roll(rig, name, topic) do
    ask_roll(rig, name, topic)
    await_seal(rig, topic)
  end

  @doc "One retention sweep now, instead of within the next minute."
  def sweep(rig, name), do: RetentionCoordinator.run_now({Malachi.LogRetention, host(rig, name)})

  @doc "Sweeps until only `left` segments are listed."
  def sweep_until(rig, name, topic, left) do
    wait("an expiry", fn -> sweep(rig, name) && length(segments(rig, topic)) == left end)
  end

  def held(rig, name, segment),
    do: ReplicationServer.durable_end(server(rig, name, :store), segment.id, segment.start_offset)

  @doc "Changes a byte of a record in a copy's directory."
  def damage(directory, value) do
    [path] = for path <- Path.wildcard("#{directory}/*"), File.read!(path) =~ value, do: path
    {at, _} = :binary.match(File.read!(path), value)
    File.open!(path, [:read, :write], &:file.pwrite(&1, at, "?"))
  end

  @doc "Gets one record onto the primary alone: the followers' servers crash with its push in their mailboxes."
  def strand(rig, stream, followers, value) do
    for name <- followers, do: pause(rig, name, :store)
    {:error, _} = append(stream, value)
    for name <- followers, do: crash(rig, name, :store)
  end

  def split(rig, name, topic, range),
    do: {:ok, _, _} = BrokerServer.split_range(server(rig, name, :broker), {topic, range})

  @doc "The active range that owns `key`, by the routes."
  def owner(rig, topic, key \\ "k") do
    at = Malachi.Keyspace.position_of(key, 256)
    routes = session(rig, hd(up(rig)), &routes(&1, topic))
    Enum.find(routes.ranges, &(&1.state == :active and at in &1.key_start..(&1.key_end - 1))).range
  end

  ## Steps that several tests share

  @doc "A producer opens its stream and has nothing to send until the segment is rolled by age."
  def idle_roll(rig, topic) do
    {:ok, _} = open(rig, :a, topic)
    roll(rig, :a, topic)
  end

  @doc "Leaves b and c down. With `tail?`, a holds a record whose produce failed for that reason."
  def lone_tail(rig, topic, tail?) do
    {:ok, stream} = open(rig, :a, topic)
    :ok = append(stream, "r0")
    segment = active(rig, topic)
    wait("three copies", fn -> held(rig, :b, segment) == 1 and held(rig, :c, segment) == 1 end)
    kill(rig, [:b, :c])
    if tail?, do: {:error, _} = append(stream, "r1")
  end

  @doc "Binds a policy, or sets or releases a legal hold."
  def ask(rig, name, what, topic, text) do
    {key, payload} =
      case what do
        :bind -> {Wire.bind_topic_policy_key(), Wire.encode_bind_topic_policy_req(topic, text)}
        :hold -> {Wire.set_topic_hold_key(), Wire.encode_set_topic_hold_req(topic, text)}
        :release -> {Wire.release_topic_hold_key(), Wire.encode_topic_hold_topic_req(topic)}
      end

    case request(rig, name, key, payload) do
      {0, _} -> :ok
      {_, reason} -> {:error, Wire.decode_error_reason(reason)}
    end
  end

  def policy_at(rig, name, topic) do
    {0, payload} = admin(rig, name, Wire.get_topic_policy_key(), Wire.encode_get_topic_policy_req(topic))
    Wire.decode_topic_policy_resp(payload).policy
  end

  @doc "Starts a request, and gives it the time to reach the mailbox of a paused server."
  def queued(request, ms \\ 500), do: request |> Task.async() |> tap(fn _ -> Process.sleep(ms) end)

  @doc "Returns just after a refresh of this node, which shows a topic that was created at a."
  def after_refresh(rig, name) do
    marker = "m#{System.unique_integer([:positive])}"
    admin(rig, :a, Wire.create_topic_key(), Wire.encode_create_topic_req(marker, 8))
    wait("a refresh", fn -> BrokerServer.active_range_ids(server(rig, name, :broker), marker) != [] end)
  end

  @doc "b's broker is paused. A consumer of the child asks b until b knows the child."
  def first_read(rig, topic, slow, at_once?) do
    reader = reader(topic, owner(rig, topic))
    socket = connect(rig, :b)
    version = routes(socket, topic).version
    pause(rig, slow, :store)
    resume(rig, :b, :broker)
    unless at_once?, do: Process.sleep(2_300)

    reader =
      wait("the child", fn -> with %{error: error} when error != nil <- read_on(reader, socket, version), do: nil end)

    resume(rig, slow, :store)
    reader
  end

  ## Resharding

  def topology(rig), do: wait("the ring", fn -> MembershipServer.topology(server(rig, :a, :membership)) end)
  def ring(rig), do: topology(rig).ring

  @doc "The call that `mix malachi.reshard` makes."
  def reshard(rig, name, size), do: ReshardCoordinator.reshard({Malachi.LogReshardCoordinator, host(rig, name)}, size)

  @doc "Adds one vnode."
  def grow(rig) do
    size = HashRing.size(ring(rig)) + 1
    wait("the reshard", fn -> Enum.any?(rig.names, &(reshard(rig, &1, size) == :ok)) end)
    wait("the new ring", fn -> HashRing.size(ring(rig)) == size end)
  end

  @doc "A name for a topic that the next `grow` moves, or leaves."
  def name_for_reshard(rig, moves?) do
    ring = ring(rig)
    {:ok, [step]} = ReshardPlan.plan(ring, HashRing.size(ring) + 1)
    {:ok, grown} = HashRing.add_vnode(ring, step.new_vnode_id, step.token)

    Stream.repeatedly(fn -> "t#{System.unique_integer([:positive])}" end)
    |> Enum.find(&(HashRing.route(grown, &1) == {:ok, step.new_vnode_id} == moves?))
  end

  def create_topic(rig, topic) do
    payload = Wire.encode_create_topic_req(topic, 8)
    wait("the topic", fn -> match?({0, _}, request(rig, :a, Wire.create_topic_key(), payload)) end)
    Process.sleep(1_300)
  end

  @doc "Whether a knows a topic: `:ok`, or the error of a request for its routes."
  def lookup(rig, topic) do
    case request(rig, :a, Wire.topic_routes_key(), Wire.encode_topic_routes_req(topic)) do
      {0, _} -> :ok
      {_, reason} -> {:error, Wire.decode_error_reason(reason)}
    end
  end

  ## The client

  def connect(rig, name, {user, password} \\ {"app", "app123"}) do
    {:ok, socket} = TCPHelper.connect(port: on(rig, name, Malachi.TCPAcceptorPool, :port, []), timeout: 10_000)
    {:ok, _} = TCPHelper.authenticate_wire(socket, user, password)
    socket
  end

  def session(rig, name, login \\ {"app", "app123"}, fun) do
    socket = connect(rig, name, login)

    try do
      fun.(socket)
    after
      :gen_tcp.close(socket)
    end
  end

  def routes(socket, topic) do
    wait("routes", fn ->
      case TCPHelper.request(socket, Wire.topic_routes_key(), 3, Wire.encode_topic_routes_req(topic)) do
        {0, payload} -> Wire.decode_topic_routes_resp(payload)
        _ -> nil
      end
    end)
  end

  @doc "The node to which the routes send a client: the range's primary, or `via` if it has none."
  def route(rig, topic, range, via) do
    routes = session(rig, via, &routes(&1, topic))

    case Enum.find(routes.ranges, &(&1.range == range)).segment do
      nil -> via
      %{primary: primary} -> Enum.find(rig.names, &("#{host(rig, &1)}" == primary))
    end
  end

  @doc "Opens a producer stream at exactly this node."
  def open(rig, name, topic, range \\ 0) do
    socket = connect(rig, name)

    case StreamTCP.open(socket, topic, range: range, routes_version: routes(socket, topic).version) do
      {:ok, %{stream_id: id}} ->
        {:ok, %{socket: socket, id: id, sent: :counters.new(1, [])}}

      error ->
        :gen_tcp.close(socket)
        error
    end
  end

  def append(stream, value, opts \\ []) do
    send_append(stream, value, opts)
    answer(stream)
  end

  def send_append(stream, value, opts \\ []) do
    batch = Wire.Batch.encode([{Record.new(value, Keyword.put_new(opts, :key, "k")), false}], :none)
    StreamTCP.send_append(stream.socket, stream.id, :counters.get(stream.sent, 1), batch)
    :counters.add(stream.sent, 1, 1)
  end

  @doc "The answer to the stream's last append. A `moved` that comes first is passed over."
  def answer(stream) do
    {:ok, frame} = TCPHelper.recv_frame(stream.socket, timeout: 30_000)

    case Wire.decode_response(frame) do
      {_, 0, payload} ->
        case Wire.decode_push(payload) do
          {:append_ack, %{errors: [%{reason: reason} | _]}} -> {:error, reason}
          {:append_ack, ack} -> if ack.acked_sequence == :counters.get(stream.sent, 1), do: :ok, else: answer(stream)
          {:moved, _} -> answer(stream)
        end

      {_, _, payload} ->
        {:error, Wire.decode_error_reason(payload)}
    end
  end

  @doc "Produces as the guides say: follows the routes, and after an error tries again, up to `:retries` times."
  def produce(rig, topic, value, opts \\ []) do
    {range, opts} = Keyword.pop(opts, :range, 0)
    {via, opts} = Keyword.pop(opts, :via, hd(up(rig)))
    {retries, opts} = Keyword.pop(opts, :retries, 20)

    retry(retries, fn ->
      name = route(rig, topic, range, via)

      with true <- up?(rig, name) || {:error, "node down"}, {:ok, stream} <- open(rig, name, topic, range) do
        stream |> append(value, opts) |> tap(fn _ -> :gen_tcp.close(stream.socket) end)
      end
    end)
  end

  @doc "A consumer that has read nothing."
  def reader(topic, range \\ 0), do: %{topic: topic, range: range, start: :earliest, got: [], expired: 0, error: nil}

  @doc "Reads at exactly this node, until a page is empty or fails."
  def read_at(reader, rig, name), do: session(rig, name, &read_on(reader, &1, routes(&1, reader.topic).version))

  def read_on(reader, socket, version, max \\ 1) do
    opts = [range: reader.range, routes_version: version, start: reader.start, max: max, recv_timeout: 30_000]

    case StreamTCP.fetch_range(socket, reader.topic, opts) do
      {:ok, page} ->
        values = for {_, value} <- StreamTCP.page_records(page), do: value
        reader = %{reader | start: {:position, page.next}, got: reader.got ++ values, error: nil}
        reader = %{reader | expired: reader.expired + page.expired}
        if values == [], do: reader, else: read_on(reader, socket, version, max)

      {:error, reason} ->
        %{reader | error: reason}
    end
  end

  @doc "Follows the routes and keeps reading until it has `value`, or for `ms`: two healing passes and more."
  def read_until(reader, rig, value, opts \\ []) do
    deadline = System.monotonic_time(:millisecond) + Keyword.get(opts, :ms, 12_000)
    name = route(rig, reader.topic, reader.range, opts[:via] || hd(up(rig)))
    reader = if up?(rig, name), do: read_at(reader, rig, name), else: %{reader | error: "node down"}
    left = deadline - System.monotonic_time(:millisecond) - 500

    if value in reader.got or left < 0 do
      reader
    else
      Process.sleep(500)
      read_until(reader, rig, value, Keyword.put(opts, :ms, left))
    end
  end

  @doc "What a test asserts on: the records, the last error, and how many offsets were reported as expired."
  def seen(reader), do: {reader.got, reader.error, reader.expired}

  defp retry(left, attempt) do
    with {:error, _} when left > 0 <- attempt.() do
      Process.sleep(500)
      retry(left - 1, attempt)
    end
  end
end
