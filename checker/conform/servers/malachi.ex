defmodule Scheduler.Driver do
  @moduledoc """
  All that the scheduler knows about Malachi: which servers a node starts, and what a client calls.

  The servers' options come from `Malachi.Application`, so they are wired as in a release. This
  module runs under the scheduler, where Malachi's private functions can be called too.
  `Scheduler.Session` says what its public functions have to do.
  """

  alias Malachi.{BlockedRanges, BrokerServer}
  alias Malachi.Cluster.{HashRing, HealCoordinator, MembershipServer, ReplicationServer}
  alias Malachi.Cluster.{MetadataMachine, RingMachine}
  alias Scheduler.{Disk, Inside, Network, Raft}

  @metadata :scheduled_metadata
  @broker Malachi.LogBroker
  @group "g"
  @keyspace_bits 4
  @patience_ms 10_000
  @denials ~w(invalid_position key_outside_range no_such_range no_such_topic retired)

  def server("broker"), do: @broker
  def server("store"), do: Malachi.LogReplication
  def server("membership"), do: Malachi.LogMembership
  def server("healer"), do: Malachi.LogHealer
  def server("retention"), do: Malachi.LogRetention
  def server("scrubber"), do: Malachi.LogScrubber

  # The control plane

  def control_plane(setup) do
    {:ok, _} = Application.ensure_all_started(:telemetry)
    Raft.serve(setup.nodes, &machine_of/1, &report_command(setup, &1))
  end

  defp machine_of(Malachi.LogPolicies), do: Malachi.Cluster.PolicyMachine
  defp machine_of(Malachi.LogRing), do: RingMachine
  defp machine_of(Malachi.LogLease), do: Malachi.Cluster.LeaseMachine
  defp machine_of(name), do: if(String.starts_with?("#{name}", "#{@metadata}"), do: MetadataMachine)

  # What the control plane lists. During the split of a vnode, the topic may be on the new one.
  defp listed(topic) do
    vnodes =
      case Raft.peek(Malachi.LogRing).topology do
        nil -> [@metadata]
        %{ring: ring, pending: pending} -> [owner(ring, topic) | List.wrap(pending[:new_vnode])]
      end

    states = Enum.map(vnodes, &Raft.peek/1)
    Enum.find(states, hd(states), &is_map_key(&1.topics, topic))
  end

  defp owner(ring, topic), do: with({:ok, vnode} <- HashRing.route(ring, topic), do: vnode)

  defp root(topic, metadata), do: metadata.ranges |> Map.keys() |> Enum.min(fn -> {topic, 0} end)

  defp report_command(setup, %{machine: machine, command: command} = applied)
       when machine in [MetadataMachine, RingMachine] do
    new = listed(setup.topic)
    old = Inside.get(:segments, %{})
    Inside.put(:segments, new.segments)
    about = if tuple_size(command) > 1, do: old[elem(command, 1)]

    Inside.report(%{
      kind: :command,
      sender: applied.sender,
      name: elem(command, 0),
      refusal: refusal(applied.reply),
      about: about && describe(about),
      removed: for({id, it} <- Enum.sort(old), new.segments[id] == nil, do: describe(it)),
      changed: for({id, it} <- Enum.sort(new.segments), old[id] != it, do: describe(it)),
      settings: settings(setup.topic, new),
      starts: for({{_, range}, it} <- new.ranges, into: %{}, do: {range, it[:logical_start] || 0})
    })

    if Inside.traced?(), do: audit(setup)
  end

  defp report_command(_setup, _of_another_cluster), do: :ok

  defp settings(topic, metadata) do
    position = metadata.committed_offsets[{@group, topic}][root(topic, metadata)]
    %{policy: metadata.topics[topic][:policy], position: position && elem(position, 1)}
  end

  defp refusal({:error, reason}), do: reason_text(reason)
  defp refusal(_reply), do: nil

  # A node

  def boot(setup, directory) do
    application = Malachi.Application

    defaults = [
      log_cluster: @metadata,
      log_nodes: setup.nodes,
      log_data_dir: directory,
      segment_prealloc_bytes: 0
    ]

    for {key, value} <- defaults ++ setup.settings, do: Application.put_env(:malachi, key, value)
    :ok = application.ensure_data_format(directory)
    flags = if setup.settings[:batch_format], do: [:batch_format], else: []

    # Here and below, v0.29 lacks some of what v0.30 has.
    if function_exported?(application, :adopt_cluster_flag, 1) do
      for flag <- flags, do: :ok = application.adopt_cluster_flag(flag)
    end

    Malachi.Cluster.ClusterFlagsCache.put(flags)

    topology = if Map.get(Map.new(setup.settings), :log_vnodes, 1) > 1, do: read_ring(setup.nodes)
    vnodes = application.boot_vnodes(topology)

    log_servers = [
      {Task.Supervisor, name: Malachi.TaskSupervisor},
      application.membership_child(setup.nodes, topology),
      application.replication_child(),
      %{id: :ring, start: {__MODULE__, :await_ring, [setup.nodes]}},
      broker_child([@metadata, setup.nodes, @broker, directory, vnodes], topology)
    ]

    children =
      log_servers ++
        application.scrubber_children() ++
        application.orphan_sweeper_children(@metadata, setup.nodes, vnodes) ++
        coordinators(setup.nodes, vnodes) ++
        Enum.filter([Malachi.ConsumeLimits, Malachi.AuditLog], &Code.ensure_loaded?/1)

    Process.flag(:trap_exit, true)

    case Supervisor.start_link(children, strategy: :one_for_one) do
      {:ok, supervisor} ->
        Process.register(self(), __MODULE__)
        Inside.put(:supervisor, supervisor)
        Inside.report(%{kind: :ready})

        receive do
          {:EXIT, ^supervisor, _reason} -> :ok
        end

      {:error, reason} ->
        Inside.report(%{kind: :not_started, reason: Network.brief(reason)})
    end

    System.halt(1)
  end

  # v0.28.3 takes no topology.
  defp broker_child(arguments, topology) do
    more = if function_exported?(Malachi.Application, :log_broker_child, 6), do: [topology], else: []
    apply(Malachi.Application, :log_broker_child, arguments ++ more)
  end

  # As in a release, the broker starts once the node has read the ring. It tries for a minute.
  def await_ring(nodes) do
    read_ring(nodes)
    :ignore
  end

  defp read_ring(nodes) do
    elem(Malachi.Application.boot_topology(@metadata, nodes), 0)
  rescue
    error in RuntimeError ->
      Inside.report(%{kind: :not_started, reason: error.message})
      System.halt(1)
  end

  defp coordinators(_nodes, nil) do
    [Malachi.Application.healer_child(), Malachi.Application.retention_child(@metadata)]
  end

  defp coordinators(nodes, vnodes) do
    if Code.ensure_loaded?(Malachi.Cluster.LeaseWork), do: Malachi.Cluster.LeaseWork.init()

    Malachi.Application.coordinator_children(@metadata, vnodes) ++
      [Malachi.Application.lease_holder_child(), Malachi.Application.split_coordinator_child(nodes)]
  end

  # Clients and operators

  # The stream's own process answers, unless it has ended.
  def request(_setup, %{"do" => "append"} = request) do
    case Process.whereis(:open_stream) do
      nil -> answer(request, {:error, :no_stream})
      stream -> send(stream, {:append, request})
    end
  end

  def request(setup, request), do: connect(setup, request, request["redirects"])

  defp connect(setup, request, redirects) do
    case attempt(setup, request) do
      {:moved, _, [{_, {_segment, {_, node}}}]} when redirects > 0 ->
        retry = fn -> connect(setup, request, redirects - 1) end
        Inside.connect(node, retry) || answer(request, {:error, :connection_refused})

      {:stream, range} ->
        answer(request, {:ok, %{}})
        hold_stream(range)

      result ->
        answer(request, result)
    end
  end

  defp attempt(setup, request) do
    if Process.whereis(__MODULE__), do: perform(setup.topic, request), else: {:error, :not_listening}
  rescue
    error in UndefinedFunctionError ->
      # An older release may lack an operator's tool. The report then says so.
      if request["do"] in ~w(delete purge seal-by-hand) do
        {:error, :unsupported}
      else
        Inside.give_up(Exception.message(error))
      end

    error ->
      {:error, {:connection_crashed, error.__struct__}}
  catch
    :exit, _reason -> {:error, :no_answer}
  end

  defp answer(request, result) do
    fields =
      case result do
        {:ok, fields} -> fields
        {:moved, :retired, _targets} -> successors(request)
        {:moved, _reason, _targets} -> %{error: "moved"}
        {:error, reason} -> %{error: reason_text(reason)}
      end

    fields = if fields[:error] in @denials, do: Map.merge(fields, belief(request)), else: fields

    Inside.report(Map.merge(fields, %{kind: :answer, id: request["id"]}))
  end

  # A client asks the control plane for the routes, here and in `route/2`.
  defp successors(%{"topic" => topic} = request) do
    ranges = listed(topic).ranges
    children = for {{_, n}, it} <- ranges, List.last(it.parents) == {topic, request["range"]}, do: n
    if children == [], do: %{error: "retired"}, else: %{children: Enum.sort(children)}
  end

  # What a node believes right after it has denied that something exists.
  defp belief(%{"topic" => topic}) do
    metadata = BrokerServer.metadata(@broker)
    ranges = for {_, number} <- BrokerServer.active_range_ids(@broker, topic), do: number
    %{ranges: ranges, segments: for({_, it} <- Enum.sort(metadata.segments), do: describe(it))}
  catch
    :exit, _reason -> %{}
  end

  defp reason_text(reason) when is_tuple(reason), do: reason_text(elem(reason, 0))
  defp reason_text(reason) when is_atom(reason), do: Atom.to_string(reason)
  defp reason_text(reason), do: Network.brief(reason)

  defp perform(topic, %{"do" => "create"}) do
    with {:ok, _} <- BrokerServer.create_topic(@broker, topic, @keyspace_bits), do: {:ok, %{}}
  end

  defp perform(topic, %{"do" => "delete"}) do
    {_, root} = root(topic, listed(topic))
    with :ok <- BrokerServer.delete_topic(@broker, topic, root), do: perform(topic, %{"do" => "create"})
  end

  defp perform(topic, %{"do" => "produce"} = request) do
    range = route(topic, request["key"])
    with {:ok, _, _, _} <- BrokerServer.open_stream(@broker, range), do: append(range, request)
  end

  defp perform(topic, %{"do" => "open"} = request) do
    range = route(topic, request["key"])
    with {:ok, _, _, _} <- BrokerServer.open_stream(@broker, range), do: {:stream, range}
  end

  defp perform(topic, %{"do" => "fetch", "range" => number, "cursor" => cursor}) do
    range = {topic, number}
    start = if cursor, do: {:position, List.to_tuple(cursor)}, else: :earliest

    with {:ok, from, view, _reporter} <- BrokerServer.fetch_range(@broker, range, start, 0) do
      case Malachi.ConsumeStreams.read_page(view, range, from, 100, 1_000_000, nil) do
        {:ok, page, _count} ->
          batches = page[:batches] || [{nil, page.batch}]
          records = batches |> Enum.flat_map(&records(&1, page)) |> Enum.drop(page.skip)
          cursor = Tuple.to_list(page.next)
          {:ok, seen_in(view) |> Map.merge(placed(records, range)) |> Map.put(:cursor, cursor)}

        {:error, reason} ->
          {:ok, Map.put(seen_in(view), :error, reason_text(reason))}
      end
    end
  end

  defp perform(topic, %{"do" => "split", "key" => key}) do
    range = if key, do: route(topic, key), else: root(topic, listed(topic))
    with {:ok, _, _} <- BrokerServer.split_range(@broker, range), do: {:ok, %{}}
  end

  # The new vnode's token lies between the topic and its present owner, so the topic moves.
  defp perform(topic, %{"do" => "split-vnode"}) do
    with %{ring: ring} <- Raft.peek(Malachi.LogRing).topology || {:error, :one_vnode},
         %{holder: holder} when holder != nil <- Raft.peek(Malachi.LogLease),
         at = Malachi.Keyspace.position_of(topic, ring.ring_size),
         distance = Integer.mod(ring.tokens[owner(ring, topic)] - at, ring.ring_size),
         token = rem(at + div(distance, 2), ring.ring_size),
         nodes = for({_, node} <- Raft.lookup_members(@metadata), do: node),
         coordinator = {Malachi.LogSplitCoordinator, holder},
         :ok <- Malachi.Cluster.SplitCoordinator.split(coordinator, :"#{@metadata}_#{token}", token, nodes) do
      {:ok, %{}}
    else
      {:error, reason} -> {:error, reason}
      %{holder: nil} -> {:error, :no_lease_holder}
    end
  end

  # The operator accepts no loss.
  defp perform(topic, %{"do" => "seal-by-hand", "key" => key}) do
    {_, range} = route(topic, key)

    with {:ok, view} <- BlockedRanges.inspect_range(topic, range, nil),
         {:ok, _} <- BlockedRanges.seal(view, %{unknown_loss: false, groups_beyond: []}, "operator") do
      {:ok, %{}}
    end
  end

  # What retention asks of its node when the active segments are too old.
  defp perform(topic, %{"do" => "roll"}) do
    active = for {_, %{state: :active} = it} <- Enum.sort(listed(topic).segments), do: it
    :ok = BrokerServer.request_rolls(@broker, active)
    {:ok, %{}}
  end

  defp perform(_topic, %{"do" => "sweep"}) do
    Malachi.Cluster.RetentionCoordinator.run_now(Malachi.LogRetention)
    {:ok, %{}}
  end

  defp perform(topic, %{"do" => "purge"}) do
    point = {:before, System.system_time(:millisecond)}
    with {:ok, _moves} <- BrokerServer.purge(@broker, topic, point), do: {:ok, %{}}
  end

  defp perform(topic, %{"do" => "bind", "value" => policy}) do
    with :ok <- Malachi.Cluster.PolicyStore.define(policy, %{}),
         :ok <- BrokerServer.bind_topic_policy(@broker, topic, policy) do
      {:ok, %{}}
    end
  end

  # The group has one member, whose generation never changes.
  defp perform(topic, %{"do" => "commit", "range" => range, "value" => offset}) do
    positions = %{{topic, range} => {0, offset}}
    with :ok <- BrokerServer.commit_offset(@broker, @group, topic, positions, 0), do: {:ok, %{}}
  end

  defp perform(topic, %{"do" => "refresh"}) do
    with :ok <- BrokerServer.reconcile_now(@broker), do: perform(topic, %{"do" => "look"})
  end

  defp perform(topic, %{"do" => "look"}) do
    members = for {_, node} <- MembershipServer.alive_members(Malachi.LogMembership), do: node
    metadata = BrokerServer.metadata(@broker)
    segments = for {_, it} <- Enum.sort(metadata.segments), do: describe(it)
    {:ok, failed} = ReplicationServer.failed_segments(server("store"), Map.keys(metadata.segments))
    failed = for {{_, range}, number} <- Enum.sort(failed), do: [range, number]
    rolls = length(Malachi.Broker.due_rolls(:sys.get_state(@broker).broker))
    look = %{members: Enum.sort(members), segments: segments, failed: failed, rolls: rolls}
    {:ok, Map.put(look, :settings, settings(topic, metadata))}
  end

  defp perform(_topic, request) do
    steer(request)
    {:ok, %{}}
  end

  defp position(key), do: Malachi.Keyspace.position_of(key, 2 ** @keyspace_bits)

  # A client asks the control plane for its routes. The machine's client asks its node.
  defp route(topic, key) do
    position = position(key)
    routes = if Inside.get(:own_routes, false), do: BrokerServer.metadata(@broker), else: listed(topic)

    Enum.find_value(routes.ranges, {topic, 0}, fn {id, range} ->
      if range.state == :active and position >= range.key_start and position < range.key_end, do: id
    end)
  end

  defp append(range, %{"key" => key, "values" => values, "ttl" => ttl}) do
    headers = if ttl, do: [{"malachi-ttl-ms", Integer.to_string(ttl)}], else: []
    records = for value <- values, do: Malachi.Log.Record.new(value, key: key, headers: headers)

    sent = BrokerServer.send_stream_produce(@broker, range, records, :batch, :gen_server.reqids_new(), %{})

    case :gen_server.receive_response(sent, @patience_ms, true) do
      {{:reply, {{:ok, placements}, _load}}, _, _} ->
        [{{_, number}, {first, _last}}] = Map.to_list(placements)
        {:ok, %{range: number, offset: first}}

      {{:reply, {refusal, _load}}, _, _} ->
        refusal

      _silence ->
        {:error, :no_answer}
    end
  end

  # A node has one stream that stays open, until the broker moves it or ends.
  defp hold_stream(range) do
    if Process.whereis(:open_stream) == nil do
      Process.register(self(), :open_stream)
      Process.monitor(@broker)
      serve_stream(range)
    end
  end

  defp serve_stream(range) do
    receive do
      {:append, request} ->
        answer(request, append(range, request))
        serve_stream(range)

      _moved_or_down ->
        :ok
    end
  end

  # What the node believed when it served a page. It tells the known bugs apart.
  defp seen_in(view) do
    segments = view.segments |> Enum.sort() |> Enum.flat_map(&elem(&1, 1)) |> Enum.map(&describe/1)
    %{segments: segments, ends: Map.new(view.ends, fn {{_, range}, last} -> {range, last} end)}
  end

  # Each record is `[range, offset, value]`, and each key's position stands beside the range's own.
  defp placed(records, {topic, _} = id) do
    range = listed(topic).ranges[id]
    sources = if range, do: range.parents ++ [id], else: []

    %{
      records: for({source, offset, it} <- records, do: [elem(Enum.at(sources, source, id), 1), offset, it.value]),
      keys: range && Map.new(records, fn {_, _, it} -> {it.value, position(it.key)} end),
      block: range && [range.key_start, range.key_end]
    }
  end

  defp records({nil, batch}, _page) do
    for {{source, offset}, record, _} <- decode(batch, :positioned), do: {source, offset, record}
  end

  defp records({base, batch}, page) do
    for {{record, _}, offset} <- Enum.with_index(decode(batch, :plain), base), do: {page.source, offset, record}
  end

  defp decode(batch, layout) do
    options = [max_inflated_bytes: 1_000_000, layout: layout]
    {:ok, entries} = Malachi.Wire.Batch.decode(IO.iodata_to_binary(batch), options)
    entries
  end

  # Following the machine: these decide what a hash, a timer or the membership otherwise does.

  defp steer(%{"do" => "place", "rankings" => rankings}) do
    Inside.put(:hash, fn
      {{{_topic, range}, number}, {_store, node}} ->
        ranking = Enum.at(rankings, rem(range + number, length(rankings)))
        Enum.find_index(ranking, &(&1 == Atom.to_string(node)))

      other ->
        :erlang.phash2(other, 2 ** 27)
    end)
  end

  defp steer(%{"do" => "routes", "own" => own?}), do: Inside.put(:own_routes, own?)

  defp steer(%{"do" => "lapse", "range" => range, "number" => number}) do
    for {{{_, ^range}, ^number}, segment} <- BrokerServer.metadata(@broker).segments do
      Malachi.Application.expire_segment(segment, @broker)
    end
  end

  # The first half of a refresh, which asks no store where the ranges end.
  defp steer(%{"do" => "view"}) do
    :sys.replace_state(@broker, &BrokerServer.reconcile_synchronously/1)
  end

  defp steer(%{"do" => "notice", "live" => live}) do
    :sys.replace_state(@broker, fn state ->
      noticed = BrokerServer.refresh_placement(%{state | live_brokers: fn -> stores(live) end})
      %{noticed | live_brokers: state.live_brokers}
    end)
  end

  defp steer(%{"do" => "roll_own"}) do
    segments = Enum.sort(BrokerServer.metadata(@broker).segments)
    BrokerServer.request_rolls(@broker, for({_, %{state: :active} = it} <- segments, do: it))
  end

  defp steer(%{"do" => "store", "up" => up?}) do
    change = if up?, do: :restart_child, else: :terminate_child
    apply(Supervisor, change, [Inside.get(:supervisor, nil), server("store")])
  end

  # A second healer makes one pass. Its other jobs get no time, or no answers to their probes.
  defp steer(%{"do" => "pass", "job" => job, "live" => live}) do
    usual = Malachi.Application.heal_opts(fn -> BrokerServer.metadata(@broker) end, fn -> false end)
    {probe, fence} = {HealCoordinator.default_probe(1_000), HealCoordinator.default_fence(1_000)}
    asked = if job == "heal", do: [], else: stores(live)

    steered = [
      live_brokers: fn -> stores(live) end,
      probe: &if(&1 in asked, do: probe.(&1, &2, &3), else: {:error, :unreachable}),
      fence: &(go_on() && fence.(&1, &2, &3)),
      apply_command: &(go_on() && usual[:apply_command].(&1)),
      failed_state: fn _store, _segments -> [] end,
      # Short copies get half of this time, which rounds to none.
      heal_opts: Keyword.put(usual[:heal_opts], :pass_budget_ms, if(job == "heal", do: 1, else: 0)),
      settle_budget: 0
    ]

    no_orphans = if job == "seal_orphans", do: [], else: [seal_state: fn _, _ -> %{} end]
    {:ok, healer} = GenServer.start(HealCoordinator, Keyword.merge(usual, steered ++ no_orphans))
    Inside.put(:steered_healer, healer)
    spawn(fn -> HealCoordinator.heal_now(healer, :infinity) end)
  end

  defp steer(%{"do" => "go_on", "count" => count}) do
    for _ <- 1..count, do: send(Inside.get(:steered_healer, nil), :go_on)
  end

  defp go_on do
    receive do
      :go_on -> true
    end
  end

  defp stores(nodes), do: for(node <- nodes, do: {server("store"), String.to_atom(node)})

  # The disks

  def audit(setup) do
    segments =
      for {id, segment} <- Enum.sort(listed(setup.topic).segments) do
        copies =
          for node <- setup.nodes,
              {:ok, copy} <- [Disk.remember({id, segment.start_offset}, node, fn -> read_copy(setup, node, segment) end)],
              into: %{},
              do: {node, copy}

        Map.put(describe(segment), :copies, copies)
      end

    Inside.report(%{kind: :audit, segments: segments})
  end

  defp read_copy(setup, node, segment) do
    directory = Malachi.Storage.Layout.segment_directory("#{setup.root}/#{node}", segment.id)

    with {:ok, names} <- :prim_file.list_dir(directory) do
      files = for name <- Enum.sort(names), do: {name, :prim_file.read_file("#{directory}/#{name}")}
      {:ok, stored(files, segment.start_offset, "#{setup.root}/audit")}
    end
  end

  # A recovery may write, so it gets a copy of the files. That is slow, so its result is kept.
  defp stored(files, offset, scratch) do
    with nil <- Inside.get({files, offset}, nil) do
      File.mkdir!(scratch)
      for {name, {:ok, content}} <- files, do: File.write!("#{scratch}/#{name}", content)

      records =
        case Malachi.Log.recover(scratch, base_offset: offset) do
          {:ok, log} -> read_all(log, offset)
          {:error, _unreadable} -> []
        end

      File.rm_rf!(scratch)
      Inside.put({files, offset}, records)
      records
    end
  end

  defp read_all(log, offset) do
    case Malachi.Log.read(log, offset, 1000) do
      {:ok, [_ | _] = records} ->
        Enum.map(records, &[&1.offset, &1.value]) ++ read_all(log, List.last(records).offset + 1)

      _end ->
        Malachi.Log.close(log)
        []
    end
  end

  defp describe(%{id: {{_, range}, number}} = segment) do
    %{
      range: range,
      number: number,
      start: segment.start_offset,
      length: segment.length,
      replicas: Enum.map(segment.replica_set, &elem(&1, 1))
    }
  end
end
