# Link-time optimisation of kvnode, for the sources that each turn and each common command pass through. The others would
# make the link five times as long. The objects hold ordinary code as well, which all other programs take.
if(NOT KV_LTO OR KV_SANITIZE OR KV_OPTIMISE STREQUAL 0 OR NOT CMAKE_BUILD_TYPE MATCHES "^Rel"
    OR NOT CMAKE_C_COMPILER_ID STREQUAL GNU)
  return()
endif()

macro(kv_hot directory)
  foreach(name ${ARGN})
    if(NOT EXISTS ${PROJECT_SOURCE_DIR}/${directory}/${name}.c)
      message(FATAL_ERROR "${directory}/${name}.c does not exist: update deploy/cmake/lto.cmake")
    endif()
    list(APPEND hot_sources ${directory}/${name}.c)
  endforeach()
endmacro()

kv_hot(node/commands call command)
kv_hot(node/commands/data cmd_pop cmd_set cmd_sets cmd_string cmd_zset)
kv_hot(node/engine eval eval_blocks eval_cache eval_chunks eval_reply eval_value expiry gc order session_head shard
  shard_log view warm)
kv_hot(node/engine/batch batch fetch prepare)
kv_hot(node/engine/gc gc_turn packer use_counts)
kv_hot(node/engine/jobs task)
kv_hot(node/commands/ranges query)
kv_hot(node/engine/run shard_run)
kv_hot(node/engine/slots ownership_guard)
kv_hot(node/metrics latency_monitor)
kv_hot(node/pubsub pubsub_notify)
kv_hot(node/pubsub/feeds feed)
kv_hot(node/replication leader readindex)
kv_hot(node/replication/membership follow)
kv_hot(node/replication/repair audit integrity loss)
kv_hot(node/resp resp)
kv_hot(node/server core core_access core_client core_dispatch core_forward core_peer core_session core_sharding where)
kv_hot(node/session preparse session sessions)
kv_hot(node/runtime arena reply_scan)
kv_hot(node/replication/bus bus channel shard_status)
kv_hot(node/sharding/router handoff router router_dispatch router_handoff router_queue router_table router_upstream
  target)
kv_hot(node/transactions/twopc twopc)
kv_hot(node/transactions/twopc/protocol twopc_state)
kv_hot(node/types collection collection_embedded collection_flat collection_label collection_long collection_name
  collection_rank collection_raw collection_search collection_subkeys collection_walk names)
kv_hot(node/types packed string_key)
kv_hot(storage/format string_chunk)
kv_hot(storage/base bytes)
kv_hot(storage/format element flat metadata)
kv_hot(raft clock fragment guard link message peer readgate replica replica_receive replica_retain replica_send
  replica_step snapshot wire)
kv_hot(storage/format effect record)
kv_hot(storage hint log log_index log_read offsets reserve file_catalog store store_apply store_cache store_compact store_disk
  store_repair store_scrub store_stream store_tidy store_value tail value_cache)
kv_hot(storage/index hashdir keydir slab spaces)
set_property(SOURCE ${hot_sources} APPEND PROPERTY COMPILE_OPTIONS -flto -ffat-lto-objects)
if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|AMD64")
  # Left to itself gcc clears and copies structs of 100 bytes with `rep`, which takes 35 cycles to begin. The code still
  # runs on any processor.
  file(GLOB tuned_sources node/commands/data/*.c node/engine/jobs/job*.c node/engine/jobs/write_set*.c
    node/engine/locks/intents*.c node/transactions/scripting/*.c node/lua/*.c
    node/commands/script_cache/*.c node/transactions/*.c
    node/transactions/planner/*.c node/transactions/twopc/*.c node/transactions/twopc/protocol/*.c node/types/*.c
    storage/index/*.c)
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
