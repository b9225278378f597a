alias Malachi.Cluster.{HashRing, ReshardPlan, SplitCoordinator}

setup do: %{rig: cluster([:a], log_vnodes: 2)}

finding "a vnode's split answers although the membership stalls", "it stalls for three seconds" do
  # This reshard shows that the node holds the lease.
  grow(rig)
  {:ok, [step]} = ReshardPlan.plan(ring(rig), HashRing.size(ring(rig)) + 1)
  pause(rig, :a, :membership)
  splitting = Task.async(fn -> split_vnode(rig, step) end)
  Process.sleep(if trigger, do: 7_000, else: 3_000)
  resume(rig, :a, :membership)

  refute match?({:exit, _}, Task.await(splitting, 60_000)), "the coordinator crashed"
end

defp split_vnode(rig, step) do
  coordinator = {Malachi.LogSplitCoordinator, host(rig, :a)}
  SplitCoordinator.split(coordinator, step.new_vnode_id, step.token, [host(rig, :a)])
catch
  :exit, reason -> {:exit, reason}
end
