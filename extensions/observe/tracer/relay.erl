%% Connects to a node, starts the tracer there, and passes on what it sends. `file:eval/1` runs this.
%%
%% The two arguments are the file descriptors of pipes from and to the command. A frame has a length
%% of four bytes. The first frames that come are the node's name, its cookie and the program. Then
%% "more" acknowledges lines, and "stop" ends the tracing. A frame that goes is a word, a space and
%% a text: "lines", or the reason why this ends.

[In, Out] = [list_to_integer(Each) || Each <- init:get_plain_arguments()],
Port = open_port({fd, In, Out}, [binary, eof, {packet, 4}]),
Say = fun(Word, Text) -> port_command(Port, [atom_to_list(Word), " ", Text]) end,
End = fun(Word, Text) -> Say(Word, Text), halt(0) end,
Next = fun() -> receive {Port, {data, Frame}} -> Frame; {Port, eof} -> halt(0) end end,

Node = binary_to_atom(Next()),
Cookie = binary_to_atom(Next(), latin1),
Program = Next(),
[Name, Host] = string:split(atom_to_list(Node), "@"),
Patience = 15000,

%% The local node is hidden and listens on no port, so the cluster does not take it for a member.
{Domain, Here} =
    case lists:member($., Host) orelse lists:member($:, Host) of
        true -> {longnames, "127.0.0.1"};
        false -> {shortnames, "localhost"}
    end,
Own = io_lib:format("malachi_trace_~b@~s", [rand:uniform(1 bsl 40), Here]),
Options = #{name_domain => Domain, hidden => true, dist_listen => false},
case catch net_kernel:start(list_to_atom(lists:flatten(Own)), Options) of
    {ok, _} -> erlang:set_cookie(Node, Cookie);
    _ -> End(no_distribution, erlang:system_info(otp_release))
end,

net_kernel:connect_node(Node) =:= true orelse
    case catch erpc:call(node(), net_adm, names, [Host], 5000) of
        {ok, Listed} ->
            Names = [Each || {Each, _} <- Listed],
            lists:member(Name, Names) andalso End(refused, ""),
            End(unlisted, lists:join(", ", Names));
        _ ->
            End(no_epmd, "")
    end,

Call = fun(Module, Function, Arguments) ->
    try erpc:call(Node, Module, Function, Arguments, Patience)
    catch error:{erpc, _} -> End(silent, "")
    end
end,
Release = Call(erlang, system_info, [otp_release]),
list_to_integer(Release) >= 27 orelse End(old, Release),
[Call(code, which, [Each]) =/= non_existing orelse End(no_broker, "")
 || Each <- ['Elixir.Malachi.Broker', 'Elixir.Code']],

{Tracer, _} = spawn_monitor(Node, 'Elixir.Code', eval_string, [Program, [{relay, self()}]]),
Relay = fun Loop(Waiting) ->
    receive
        {lines, From, Lines} -> Say(lines, Lines), Loop(From);
        {ended, Word, Text} -> End(Word, Text);
        {Port, {data, <<"more">>}} -> Waiting ! {Waiting, written}, Loop(none);
        {Port, {data, <<"stop">>}} -> Tracer ! stop, Loop(Waiting);
        {Port, eof} -> halt(0);
        {'DOWN', _, process, Tracer, noconnection} -> End(lost, "");
        {'DOWN', _, process, Tracer, _} -> End(failed, "it was ended from outside")
    end
end,
Relay(none).
