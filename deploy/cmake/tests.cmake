# Tests: each tests/<folder>/test_<module>.c is a program of its own; the simulator; the fuzz targets.
if(NOT KV_TESTS)
  return()
endif()
enable_testing()

# Some 300 programs are linked from here on. These linkers take half the time of the default one, or less.
set(linker gold)
if(KV_FUZZ)
  set(linker lld)
endif()
check_linker_flag(C -fuse-ld=${linker} has_${linker})
if(has_${linker})
  add_link_options(-fuse-ld=${linker})
endif()

# Test cases compile four times as fast like this. What they test and what they share is optimized as ever.
if(CMAKE_BUILD_TYPE MATCHES "^Rel" AND CMAKE_C_COMPILER_ID STREQUAL GNU)
  file(GLOB case_sources CONFIGURE_DEPENDS tests/*/test_*.c tests/sim/scenario_*.c)
  # These warnings are false where gcc does not follow the ranges of values.
  set_property(SOURCE ${case_sources} PROPERTY COMPILE_OPTIONS -Og -g1
    -Wno-format-truncation -Wno-format-overflow -Wno-maybe-uninitialized)
endif()

# The unit tests that take about a second or more. tests/run --quick runs them only if their module has changed.
set(slow_tests assembly blocks consistency core doctor feed forward isolation job keydir keydir_memory keydir_scan large
  large_history list log long_members output_limit pubsub query recover replica retain roll_forward store
  store_compact store_space txn_large values watch workers)

# kv_add_test(NAME COMMAND...). Each test gets one label, by which tests/runner/catalog.py selects it; the target
# LABEL_tests builds them. Tests with real sockets and clocks are `timed`. The others may get only CPU time that nobody
# else wants, hence their long limit.
function(kv_add_test name)
  string(REGEX REPLACE "^.*/test_" "" module ${name})
  set(timeout 3000)
  if(name MATCHES "^(client/|bench/|node/test_host_|fuzz/fuzz_client)")
    set(label timed)
    set(timeout 300)
  elseif(name MATCHES "^fuzz/")
    set(label fuzz)
  elseif(name STREQUAL sim/scenarios)
    set(label scenarios)
    set(timeout 10000) # Under ASan, it needs over 10 minutes of that CPU time.
  elseif(module MATCHES "^every_")
    set(label exhaustive)
  elseif(module IN_LIST slow_tests)
    set(label slow)
  else()
    set(label fast)
  endif()
  add_test(NAME ${name} COMMAND ${ARGN})
  if(NOT TARGET ${label}_tests)
    add_custom_target(${label}_tests)
  endif()
  add_dependencies(${label}_tests ${ARGV1})
  set_tests_properties(${name} PROPERTIES TIMEOUT ${timeout} LABELS ${label})
  if(name MATCHES "/(test_query|test_kv_chaos|fuzz_forward|fuzz_reserved)$")
    set_tests_properties(${name} PROPERTIES COST 100) # The longest begin first.
  endif()
endfunction()

# The simulator without its main(): the virtual disk and network are used by unit tests too.
file(GLOB sim_sources CONFIGURE_DEPENDS tests/sim/*.c)
file(GLOB scenario_sources CONFIGURE_DEPENDS tests/sim/scenario_*.c)
file(GLOB sim_test_sources CONFIGURE_DEPENDS tests/sim/test_*.c)
set(sim_main ${PROJECT_SOURCE_DIR}/tests/sim/sim_main.c)
file(GLOB cache_checker CONFIGURE_DEPENDS tests/sim/check_cache*.c)
list(REMOVE_ITEM sim_sources ${scenario_sources} ${sim_test_sources} ${sim_main} ${cache_checker})

set(test_libraries kv_flags)
foreach(library kv_host kv_core kv_protocol kv_raft kv_storage)
  if(TARGET ${library})
    list(APPEND test_libraries ${library})
  endif()
endforeach()
if(sim_sources)
  add_library(kv_sim STATIC ${sim_sources})
  target_link_libraries(kv_sim PUBLIC ${test_libraries})
  list(PREPEND test_libraries kv_sim)
endif()

# Unit tests load the same objects from one shared library, which saves minutes of linking and gigabytes of disk space.
# libFuzzer programs stay static, because they scan the coverage counters of all loaded code after each input.
set(unit_libraries ${test_libraries})
if(NOT KV_FUZZ)
  add_library(kv_test_shared SHARED)
  foreach(library kv_sim kv_core kv_protocol kv_raft kv_storage)
    # Lua's archive cannot be part of a shared library, so it stays in each program with the code that uses its internals.
    target_sources(kv_test_shared PRIVATE $<FILTER:$<TARGET_OBJECTS:${library}>,EXCLUDE,/node/lua/[^/]+$>)
  endforeach()
  # Nor can those of libraft and libstemmer: each program links them, and exports what this library calls.
  target_link_libraries(kv_test_shared INTERFACE ${test_libraries}
    PRIVATE kv_flags PkgConfig::CRYPTO PkgConfig::SODIUM PkgConfig::LZ4 PkgConfig::XXHASH PkgConfig::UTF8PROC
    PkgConfig::PCRE2 PkgConfig::CBOR Threads::Threads m)
  target_link_options(kv_test_shared PRIVATE -fno-lto LINKER:-Bsymbolic-functions)
  set(unit_libraries kv_test_shared)
endif()

# What every test program has, and what those of one folder share, is compiled once.
add_library(kv_test_main OBJECT tests/test_main.c)
target_link_libraries(kv_test_main PUBLIC kv_flags PkgConfig::CMOCKA Threads::Threads)

# kv_test(FOLDER [LIBRARIES...])
function(kv_test folder)
  file(GLOB sources CONFIGURE_DEPENDS tests/${folder}/test_*.c)
  file(GLOB shared CONFIGURE_DEPENDS tests/${folder}/*.c)
  list(REMOVE_ITEM shared ${sources})
  set(libraries ${ARGN} PkgConfig::CMOCKA Threads::Threads)
  if(shared AND NOT folder STREQUAL sim AND NOT folder STREQUAL bench)
    add_library(kv_test_${folder} STATIC ${shared})
    target_link_libraries(kv_test_${folder} PUBLIC ${libraries})
    list(PREPEND libraries kv_test_${folder})
  endif()
  foreach(source ${sources})
    get_filename_component(name ${source} NAME_WE)
    add_executable(${name} ${source} $<TARGET_OBJECTS:kv_test_main>)
    if(name MATCHES "^test_(kv|kv_.*|abi)$" AND folder STREQUAL client)
      # They need no server: the build for the thread sanitizer makes nothing else.
      target_link_libraries(${name} PRIVATE kvclient_static kv_protocol PkgConfig::UV PkgConfig::CMOCKA)
    else()
      target_link_libraries(${name} PRIVATE ${libraries})
    endif()
    kv_add_test(${folder}/${name} ${name})
  endforeach()
endfunction()
# Where the directories lie that programs of the past wrote; and what makes those of today's formats, run by hand.
# A source that is compiled with an absolute path cannot share ccache entries with other checkouts.
set_property(SOURCE tests/storage/test_golden.c tests/node/test_roster.c APPEND PROPERTY COMPILE_DEFINITIONS
  KV_GOLDEN_DIR="${PROJECT_SOURCE_DIR}/tests/storage/golden")
kv_test(storage ${test_libraries})
add_executable(golden_make tests/storage/golden/golden_make.c)
target_link_libraries(golden_make PRIVATE kv_test_storage)
# The real store on the real disk: tests/power/ cuts the power under it.
add_executable(power_writer tests/power/power_writer.c)
target_link_libraries(power_writer PRIVATE kv_test_storage)
# Makes a node's keys differ from those of the others: tests/cluster/test_differ.py.
add_executable(differ tests/cluster/differ.c)
target_link_libraries(differ PRIVATE kv_storage)
# Calls the object store for tests/cluster/test_s3.py.
add_executable(object_tool tests/cluster/object_tool.c)
target_link_libraries(object_tool PRIVATE kv_ctl)
kv_test(raft ${unit_libraries})
kv_test(node kv_test_storage ${unit_libraries})
add_executable(roster_make tests/node/golden/roster_make.c)
target_link_libraries(roster_make PRIVATE kv_test_storage PkgConfig::CMOCKA)
kv_test(sim ${unit_libraries})
if(TARGET kv_bench)
  kv_test(bench kv_bench)
endif()
# What tests/bench/instructions counts. Where valgrind is not, that command says so.
find_path(CALLGRIND_FOLDER valgrind/callgrind.h)
if(CALLGRIND_FOLDER AND NOT KV_SANITIZE AND KV_LTO)
  add_executable(countbench tests/bench/countbench.c)
  target_link_libraries(countbench PRIVATE ${test_libraries} PkgConfig::CMOCKA)
endif()
# The same for `tests/bench/commands growth`.
if(CALLGRIND_FOLDER AND NOT KV_SANITIZE AND NOT CMAKE_CROSSCOMPILING)
  add_executable(countpipe tests/bench/countpipe.c)
  target_link_libraries(countpipe PRIVATE ${test_libraries})
endif()
if(TARGET kvclient_static)
  kv_test(client kv_ctl ${unit_libraries} kvclient_static)
  if(TARGET kvctl)
    # Tests of the programs find them here.
    file(GLOB client_sources CONFIGURE_DEPENDS tests/client/*.c)
    set_property(SOURCE ${client_sources} APPEND PROPERTY COMPILE_DEFINITIONS
      KV_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  endif()
endif()

# The checker of caches intercepts their lookups, which requires static linking.
add_library(kv_check_cache OBJECT ${cache_checker})
target_link_libraries(kv_check_cache PRIVATE ${test_libraries})
target_sources(kv_check_cache INTERFACE $<TARGET_OBJECTS:kv_check_cache>)
foreach(function eval_cache_find_value eval_cache_find_run eval_cache_find_count eval_cache_put_count fetch_has
    blocks_load blocks_find blocks_get blocks_get_cached chains_find places_seek places_effect eval_find
    eval_peek
    script_compile script_load_library script_is_compiled user_cache_acquire store_value_now)
  target_link_options(kv_check_cache INTERFACE LINKER:--wrap=${function})
endforeach()

if(EXISTS ${sim_main})
  file(GLOB mixed_sources CONFIGURE_DEPENDS tests/sim/mixed/*.c)
  add_library(kv_mixed OBJECT ${mixed_sources})
  target_link_libraries(kv_mixed PUBLIC kv_check_cache PRIVATE ${test_libraries})
  # The mixed workload observes the commit order through these functions, so that the server needs no test hooks.
  target_link_options(kv_mixed INTERFACE LINKER:--wrap=shard_evaluate,--wrap=batches_launch)
  add_executable(sim ${sim_main})
  target_link_libraries(sim PRIVATE kv_mixed ${test_libraries})
  # This replaces kv_test_shared, which could not call a wrapped function of the program.
  set_property(TARGET test_mixed_exemption PROPERTY LINK_LIBRARIES kv_mixed ${test_libraries} PkgConfig::CMOCKA)
endif()
if(scenario_sources)
  add_executable(scenarios ${scenario_sources} $<TARGET_OBJECTS:kv_test_main>)
  target_link_libraries(scenarios PRIVATE kv_check_cache ${test_libraries} PkgConfig::CMOCKA)
  kv_add_test(sim/scenarios scenarios)
endif()

# Fuzz targets define LLVMFuzzerTestOneInput. With KV_FUZZ they are libFuzzer programs; everywhere else a small
# main() runs the kept inputs of tests/fuzz/corpus/<name>/ and seeded mutations of them.
file(GLOB fuzz_sources CONFIGURE_DEPENDS tests/fuzz/fuzz_*.c)
list(REMOVE_ITEM fuzz_sources ${PROJECT_SOURCE_DIR}/tests/fuzz/fuzz_main.c
  ${PROJECT_SOURCE_DIR}/tests/fuzz/fuzz_exit.c)
foreach(source ${fuzz_sources})
  get_filename_component(name ${source} NAME_WE)
  if(KV_FUZZ)
    add_executable(${name} ${source} tests/fuzz/fuzz_exit.c)
    target_link_options(${name} PRIVATE -fsanitize=fuzzer)
  else()
    add_executable(${name} ${source} tests/fuzz/fuzz_main.c)
    string(REPLACE "fuzz_" "" corpus ${name})
    kv_add_test(fuzz/${name} ${name} ${PROJECT_SOURCE_DIR}/tests/fuzz/corpus/${corpus})
  endif()
  target_link_libraries(${name} PRIVATE kv_ctl ${unit_libraries})
endforeach()
target_link_libraries(fuzz_cluster_slots PRIVATE kv_bench)
# The archive hides the internal functions that this target calls.
target_sources(fuzz_slot_table PRIVATE $<TARGET_OBJECTS:kvclient_objects>)

# deploy/tarball/assemble compiles these for the tarball. Here they get the project's warnings and static analysis.
add_library(kv_tarball OBJECT deploy/tarball/launcher.c deploy/tarball/portable.c)
target_compile_definitions(kv_tarball PRIVATE PROGRAM="kvnode")
target_link_libraries(kv_tarball PRIVATE kv_flags PkgConfig::CRYPTO)
