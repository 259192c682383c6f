# Link-time optimisation of kvnode, for the sources that each turn and each common command pass through. The others would
# make the link five times as long. The objects hold ordinary code as well, which all other programs take.
option(KV_LTO "Optimise kvnode across its sources (gcc, without sanitizers)" ON)
if(NOT KV_LTO OR KV_SANITIZE OR KV_OPTIMISE STREQUAL 0 OR NOT CMAKE_BUILD_TYPE MATCHES "^Rel"
    OR NOT CMAKE_C_COMPILER_ID STREQUAL GNU)
  return()
endif()

macro(kv_hot directory)
  foreach(name ${ARGN})
    list(APPEND hot_sources ${directory}/${name}.c)
  endforeach()
endmacro()

set(hot_sources client/resp/resp.c storage/base/bytes.c
  node/core.c node/core_access.c node/core_client.c node/core_dispatch.c node/core_peer.c node/core_session.c node/where.c
  node/core_forward.c node/runtime/shard_run.c node/gc/gc_turn.c node/shard/session_head.c node/twopc/twopc_state.c
  node/clients/feed.c node/clients/pubsub_notify.c node/clients/query.c
  node/commands/call.c node/commands/command.c node/commands/data/cmd_set.c node/commands/data/cmd_string.c
  node/monitoring/metrics/latency_monitor.c)
kv_hot(node/cluster audit follow integrity leader loss readindex)
kv_hot(node/batch batch fetch prepare)
kv_hot(node/shard eval eval_reply expiry gc shard shard_log task view warm)
list(APPEND hot_sources node/shard/order.c node/util/arena.c storage/format/element.c storage/format/metadata.c)
kv_hot(node/types collection collection_embedded collection_name collection_rank collection_raw collection_subkeys
  collection_walk)
# Each iteration in a sharded cluster passes through these.
list(APPEND hot_sources node/bus/bus.c node/core_sharding.c node/transactions/twopc.c)
# A command for another shard also passes through these.
list(APPEND hot_sources node/bus/channel.c node/bus/shard_status.c node/shard/ownership_guard.c)
kv_hot(node/router handoff router router_dispatch router_handoff router_queue router_table router_upstream target)
kv_hot(node/util reply_scan)
kv_hot(node/session preparse session sessions)
kv_hot(raft clock fragment guard link message peer readgate replica replica_receive replica_retain replica_send
  replica_step snapshot wire)
kv_hot(storage/format effect record)
kv_hot(storage hint log log_index log_read offsets reserve file_catalog store store_apply store_compact store_disk store_repair
  store_scrub store_tidy store_value tail)
kv_hot(storage/index hashdir keydir spaces)
set_property(SOURCE ${hot_sources} APPEND PROPERTY COMPILE_OPTIONS -flto -ffat-lto-objects)
if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|AMD64")
  # Left to itself gcc clears and copies structs of 100 bytes with `rep`, which takes 35 cycles to begin. The code still
  # runs on any processor.
  file(GLOB tuned_sources node/transactions/*.c node/commands/data/*.c node/lua/*.c node/scripting/*.c node/types/*.c
    node/shard/intents*.c node/shard/job*.c node/shard/write_set*.c node/twopc/*.c storage/index/*.c)
  set_property(SOURCE ${hot_sources} ${tuned_sources} APPEND PROPERTY COMPILE_OPTIONS -mtune=skylake -mstringop-strategy=libcall)
endif()

get_property(targets DIRECTORY PROPERTY BUILDSYSTEM_TARGETS)
foreach(target ${targets})
  get_property(type TARGET ${target} PROPERTY TYPE)
  if(target MATCHES "^(kvnode|countbench)$")
    target_link_options(${target} PRIVATE -flto=auto)
  elseif(type STREQUAL EXECUTABLE)
    target_link_options(${target} PRIVATE -fno-lto)
  endif()
endforeach()
