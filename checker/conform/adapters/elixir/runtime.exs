# Loads a checkout of Malachi and our part of its adapter. The user's binding requires this file.
#
# It needs nothing but Elixir 1.14 or later. Start with `runtime/serve.ex`, which answers the
# harness, and `runtime/calls.ex`, which turns each call into a function of the binding.
#
# The runtime works with *plain* values, which are those of Malachi's document: brokers and vnodes
# are atoms, commands are tuples of a word and its arguments, and records are maps. It ignores any
# further field of a map. Where a checkout has another form, the binding converts it.

# The preflight reports a missing function better than the compiler does.
Code.put_compiler_option(:no_warn_undefined, :all)
Code.put_compiler_option(:ignore_module_conflict, true)

# Modules that are compiled already, and on the code path, save some seconds.
compile = fn name ->
  if not Code.ensure_loaded?(Module.concat(Conform, String.capitalize(name))),
    do: Code.require_file("runtime/#{name}.ex", __DIR__)
end

# A checkout that cannot be judged is told so before the rest is compiled.
compile.("build")
Conform.Build.load()

Enum.each(~w(runtime json write given journal views wire log effects calls state), compile)
Enum.each(~w(held preflight coverage serve), compile)
