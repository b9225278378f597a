# Makes a compiled checkout of the small log for each mistake: elixir THIS FOLDER MISTAKE...
[folder | mistakes] = System.argv()
Code.compiler_options(debug_info: true, ignore_module_conflict: true, no_warn_undefined: :all)
modules = Code.compile_file("small_log.ex", __DIR__)

for mistake <- mistakes do
  own = Code.compile_string("defmodule SmallLog.Mistake, do: def(name, do: :#{mistake})")
  ebin = Path.join([folder, mistake, "_build/dev/lib/malachi/ebin"])
  File.mkdir_p!(ebin)
  for {module, beam} <- modules ++ own, do: File.write!("#{ebin}/#{module}.beam", beam)
end
