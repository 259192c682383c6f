# Libraries, programs and tests of FlashKV. The presets of CMakePresets.json are the ways to use it:
#   cmake --preset release && cmake --build --preset release
cmake_minimum_required(VERSION 4.4)

# client/kv.h defines the version of the programs, the library and the packages.
file(STRINGS client/kv.h kv_version REGEX "^#define KV_VERSION_(MAJOR|MINOR|PATCH) ")
list(TRANSFORM kv_version REPLACE "^.* " "")
list(JOIN kv_version . kv_version)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS client/kv.h)
project(flashkv VERSION ${kv_version} DESCRIPTION "Replicated key-value cluster" LANGUAGES C)

# Projects that take these sources in (FetchContent, add_subdirectory) want flashkv::kvclient and nothing else.
option(KV_SERVER "Build the node, its tools and the tests; off: the client library alone" ${PROJECT_IS_TOP_LEVEL})
option(KV_INSTALL "Install with `cmake --install`" ${PROJECT_IS_TOP_LEVEL})
set(KV_SANITIZE "" CACHE STRING "Sanitizers for everything, as -fsanitize takes them")
set(KV_OPTIMISE 2 CACHE STRING "What follows -O in release builds; less compiles faster")
set(KV_DEBUG_INFO "" CACHE STRING "What follows -g in release builds; 1 has only line numbers, and compiles faster")
option(KV_FUZZ "Build the fuzz targets as libFuzzer programs (clang only)" OFF)
option(KV_LTO "Optimise kvnode across its sources (gcc, without sanitizers)" ON)
option(KV_TESTS "Build the tests; needs cmocka" ON)

if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE RelWithDebInfo)
endif()
set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin)
set(CMAKE_LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/lib)
set(CMAKE_ARCHIVE_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/lib)
# -DNDEBUG and -O3 of CMake's own build types are not wanted: CHECK stays on, the level is chosen here.
set(CMAKE_C_FLAGS_RELWITHDEBINFO "-O${KV_OPTIMISE} -g${KV_DEBUG_INFO}")
set(CMAKE_C_FLAGS_RELEASE "-O${KV_OPTIMISE} -g${KV_DEBUG_INFO}")
set(CMAKE_C_FLAGS_DEBUG "-O0 -g3")

include(GNUInstallDirs)
include(CheckPIESupported)
include(deploy/cmake/dependencies.cmake)
include(deploy/cmake/flags.cmake)
include(deploy/cmake/kvclient.cmake)
if(NOT KV_SERVER)
  return()
endif()

# ---- libraries, each on the one above it ------------------------------------------------------------

file(GLOB storage_sources CONFIGURE_DEPENDS storage/base/*.c storage/format/*.c storage/index/*.c storage/*.c)
file(GLOB raft_sources CONFIGURE_DEPENDS raft/*.c)
file(GLOB_RECURSE core_sources CONFIGURE_DEPENDS node/*.c)
list(FILTER core_sources EXCLUDE REGEX "/node/(resp|server/host)/[^/]+$")
file(GLOB host_sources CONFIGURE_DEPENDS node/server/host/*.c client/join/*.c)
file(GLOB_RECURSE ctl_sources CONFIGURE_DEPENDS client/kvctl/*.c)
# What the server shares with the client library: the protocol and the key slots.
file(GLOB protocol_sources CONFIGURE_DEPENDS node/resp/*.c)
list(REMOVE_ITEM host_sources ${PROJECT_SOURCE_DIR}/node/server/host/main.c)

# The page at / is part of the program.
file(GLOB page_files CONFIGURE_DEPENDS node/monitoring/page/*.html node/monitoring/page/*.css node/monitoring/page/*.js
  node/monitoring/page/*.svg)
add_custom_command(OUTPUT page_files.c DEPENDS ${page_files} deploy/cmake/page.cmake VERBATIM
  COMMAND ${CMAKE_COMMAND} "-DFILES=${page_files}" -DOUT=page_files.c -P ${PROJECT_SOURCE_DIR}/deploy/cmake/page.cmake)
list(APPEND core_sources ${PROJECT_BINARY_DIR}/page_files.c)

# The output commit.always is never created, so every build checks the commit.
add_custom_command(OUTPUT commit.c commit.always VERBATIM COMMENT "Checking the commit"
  COMMAND ${CMAKE_COMMAND} -DTOP=${PROJECT_SOURCE_DIR} -DOUT=commit.c -P ${PROJECT_SOURCE_DIR}/deploy/cmake/commit.cmake)
list(APPEND core_sources ${PROJECT_BINARY_DIR}/commit.c)

# Checksums and encryption take up to twenty times as long without the optimizer.
set_property(SOURCE storage/base/hash.c storage/base/hash_wide.c storage/sector_cipher.c APPEND PROPERTY COMPILE_OPTIONS -O2)
# XXH3 has a short loop for 129 to 240 bytes.
set_property(SOURCE storage/base/hash.c APPEND PROPERTY COMPILE_OPTIONS -funroll-loops)
# Fused multiply-add rounds differently, and all nodes must compute the same distances and scores.
set_property(SOURCE node/search/vector.c node/search/quantize.c node/search/binary_codes.c node/types/geo.c
             node/search/search_match_score.c node/search/search_match_test.c node/search/search_match_window.c
             APPEND PROPERTY COMPILE_OPTIONS -O2 -ffp-contract=off)
if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|AMD64")
  # It is called only where the CPU has AVX2. Unrolling makes a checksum about 5 % faster.
  set_property(SOURCE storage/base/hash_wide.c APPEND PROPERTY COMPILE_OPTIONS -mavx2 -funroll-loops)
endif()

# kv_library(NAME SOURCES... [LINK LIBRARIES...])
function(kv_library name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "LINK")
  add_library(${name} STATIC ${arg_UNPARSED_ARGUMENTS})
  target_link_libraries(${name} PUBLIC kv_flags ${arg_LINK})
endfunction()

kv_library(kv_storage ${storage_sources} LINK PkgConfig::XXHASH PkgConfig::LZ4 PkgConfig::CRYPTO Threads::Threads)
if(raft_sources)
  kv_library(kv_raft ${raft_sources} LINK kv_storage kv_libraft)
endif()
if(protocol_sources)
  kv_library(kv_protocol ${protocol_sources} LINK kv_storage)
endif()
if(core_sources)
  kv_library(kv_core ${core_sources} LINK kv_raft kv_protocol PkgConfig::SODIUM PkgConfig::UTF8PROC
             PkgConfig::PCRE2 PkgConfig::CBOR ${STEMMER_ARCHIVE} kv_lua m)
endif()
if(host_sources)
  kv_library(kv_host ${host_sources} LINK kv_core kvclient_static PkgConfig::UV PkgConfig::SSL
             PkgConfig::URING)
endif()

# ---- programs ------------------------------------------------------------------------------------------

if(EXISTS ${PROJECT_SOURCE_DIR}/node/server/host/main.c)
  # It is also its own helper process, which runs the import and export of kvctl.
  file(GLOB helper_sources CONFIGURE_DEPENDS client/helper/*.c)
  add_executable(kvnode node/server/host/main.c ${helper_sources})
  target_link_libraries(kvnode PRIVATE kv_host kv_ctl)
  target_link_options(kvnode PRIVATE -Wl,--as-needed ${kv_pack_relocations})
  # Names instead of addresses in the stack of a crash report, and an ID that finds the debug symbols.
  target_link_options(kvnode PRIVATE -rdynamic -Wl,--build-id)
  # Under this name it takes the options of Redis. The link is not in bin, where it could shadow an installed Redis.
  file(MAKE_DIRECTORY ${PROJECT_BINARY_DIR}/libexec/flashkv)
  file(CREATE_LINK ../../bin/kvnode ${PROJECT_BINARY_DIR}/libexec/flashkv/redis-server SYMBOLIC)
endif()
if(ctl_sources AND TARGET kvclient_static)
  # Its commands are a library so that tests can call their parts.
  list(REMOVE_ITEM ctl_sources ${PROJECT_SOURCE_DIR}/client/kvctl/kvctl.c)
  # Of the server's libraries only what reads and writes files is taken: libuv is not needed to run it.
  kv_library(kv_ctl ${ctl_sources} LINK kvclient_static kv_core PkgConfig::SSL PkgConfig::EXPAT PkgConfig::JANSSON
    PkgConfig::ZLIB)
  target_include_directories(kv_ctl SYSTEM PRIVATE ${CURL_INCLUDE_DIRS})
  add_executable(kvctl client/kvctl/kvctl.c)
  target_link_libraries(kvctl PRIVATE kv_ctl)
  # Without --gc-sections, unused functions of the server would pull in libraft and Lua.
  target_link_options(kvctl PRIVATE -Wl,--as-needed,--gc-sections ${kv_pack_relocations})
  if(EDIT_FOUND)
    target_compile_definitions(kv_ctl PRIVATE KV_LIBEDIT=1)
    target_link_libraries(kv_ctl PRIVATE PkgConfig::EDIT)
  endif()
endif()
if(EXISTS ${PROJECT_SOURCE_DIR}/tests/bench/kvbench.c)
  # Without libnghttp2 it measures Redis servers only.
  pkg_check_modules(NGHTTP2 QUIET IMPORTED_TARGET libnghttp2)
  file(GLOB bench_sources CONFIGURE_DEPENDS tests/bench/bench_*.c)
  add_library(kv_bench STATIC ${bench_sources} node/resp/resp_read.c node/resp/slot.c)
  target_link_libraries(kv_bench PUBLIC kv_flags PkgConfig::SSL Threads::Threads m)
  if(NGHTTP2_FOUND)
    target_compile_definitions(kv_bench PRIVATE KV_NGHTTP2)
    target_link_libraries(kv_bench PRIVATE PkgConfig::NGHTTP2)
  endif()
  add_executable(kvbench tests/bench/kvbench.c)
  target_link_libraries(kvbench PRIVATE kv_bench)
  add_executable(delayproxy tests/bench/delayproxy.c)
  target_link_libraries(delayproxy PRIVATE kv_flags)
endif()

include(deploy/cmake/tests.cmake)
include(deploy/cmake/lto.cmake)
if(KV_INSTALL)
  include(deploy/cmake/install.cmake)
endif()
