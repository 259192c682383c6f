# The client library: flashkv::kvclient for CMake projects, kvclient for pkg-config. It holds nothing that may abort, so of
# the server's code only the reading of replies and the hash slots.
file(GLOB client_sources CONFIGURE_DEPENDS client/kv*.c node/resp/resp_read.c node/resp/slot.c)
list(REMOVE_ITEM client_sources ${PROJECT_SOURCE_DIR}/client/kv_async_static.c
  ${PROJECT_SOURCE_DIR}/client/kv_ssl_linked.c)
set(kvclient_headers client/kv.h client/kv_async.h client/kv_cluster.h client/kv_lock.h client/kv_pool.h
  client/kv_secure.h client/kv_collection.h client/kv_async_collection.h)

add_library(kvclient_objects OBJECT ${client_sources})
target_compile_options(kvclient_objects PRIVATE -fvisibility=hidden)
add_library(kvclient_linked OBJECT client/kv_async_static.c)
add_library(kvclient_ssl OBJECT client/kv_ssl_linked.c)
foreach(objects kvclient_objects kvclient_linked kvclient_ssl)
  target_link_libraries(${objects} PRIVATE kv_flags)
  # Headers only: libuv's functions are weak in the library (client/kv_async_uv.c), OpenSSL's in a table.
  target_include_directories(${objects} PRIVATE
    $<TARGET_PROPERTY:PkgConfig::UV,INTERFACE_INCLUDE_DIRECTORIES>
    $<TARGET_PROPERTY:PkgConfig::SSL,INTERFACE_INCLUDE_DIRECTORIES>)
  # Names can be made local, as below, in finished code only.
  target_compile_options(${objects} PRIVATE -fno-lto)
  set_target_properties(${objects} PROPERTIES INTERPROCEDURAL_OPTIMIZATION OFF)
endforeach()
add_library(kvclient_shared SHARED $<TARGET_OBJECTS:kvclient_objects>)

# The archive holds one object whose hidden names are local: a program may have a resp_read of its own. A second one,
# which needs libuv, comes with kv_async_create() (client/kv_async_static.c). A third one, which needs OpenSSL, comes
# when the linker is asked for it (client/kv_ssl.h); for an installed archive flashkv-config.cmake asks.
set(kvclient_object ${PROJECT_BINARY_DIR}/kvclient.o)
add_custom_command(OUTPUT ${kvclient_object}
  COMMAND ${CMAKE_LINKER} -r -o ${kvclient_object} $<TARGET_OBJECTS:kvclient_objects>
  COMMAND ${CMAKE_OBJCOPY} --localize-hidden
    --redefine-sym kv_async_create=kv_async_create_linked ${kvclient_object}
  DEPENDS kvclient_objects $<TARGET_OBJECTS:kvclient_objects> COMMAND_EXPAND_LISTS VERBATIM)
set_source_files_properties(${kvclient_object} PROPERTIES EXTERNAL_OBJECT TRUE GENERATED TRUE)
add_library(kvclient_static STATIC ${kvclient_object} $<TARGET_OBJECTS:kvclient_linked> $<TARGET_OBJECTS:kvclient_ssl>)
target_link_libraries(kvclient_static PUBLIC Threads::Threads ${CMAKE_DL_LIBS} $<BUILD_INTERFACE:PkgConfig::SSL>)
target_link_options(kvclient_static INTERFACE $<BUILD_INTERFACE:LINKER:-u,kv_ssl_linked>)
set_target_properties(kvclient_static PROPERTIES LINKER_LANGUAGE C)

# Others get the public headers on their include path, and no other folder of these sources.
set(kvclient_include ${PROJECT_SOURCE_DIR})
if(NOT PROJECT_IS_TOP_LEVEL)
  set(kvclient_include ${PROJECT_BINARY_DIR}/include)
  foreach(header ${kvclient_headers})
    configure_file(${header} ${kvclient_include}/${header} COPYONLY)
  endforeach()
endif()
foreach(library kvclient_shared kvclient_static)
  target_include_directories(${library} INTERFACE $<BUILD_INTERFACE:${kvclient_include}>)
  set_target_properties(${library} PROPERTIES OUTPUT_NAME kvclient)
endforeach()
if(NOT KV_INSTALL)
  # Only what somebody links is built.
  set_target_properties(kvclient_objects kvclient_linked kvclient_ssl kvclient_shared kvclient_static
    PROPERTIES EXCLUDE_FROM_ALL ON)
endif()
add_library(flashkv::kvclient_static ALIAS kvclient_static)
if(PROJECT_IS_TOP_LEVEL OR BUILD_SHARED_LIBS)
  add_library(flashkv::kvclient ALIAS kvclient_shared)
else()
  add_library(flashkv::kvclient ALIAS kvclient_static)
endif()

# Only kv_* leaves the library. SOVERSION changes when a program has to be compiled again.
set(kvclient_map ${PROJECT_SOURCE_DIR}/deploy/cmake/kvclient.map)
function(kv_export library)
  target_sources(${library} PRIVATE $<TARGET_OBJECTS:kvclient_ssl>)
  target_link_libraries(${library} PRIVATE kv_flags Threads::Threads PkgConfig::SSL ${CMAKE_DL_LIBS})
  target_link_options(${library} PRIVATE -Wl,--version-script=${kvclient_map} -Wl,--gc-sections)
  set_target_properties(${library} PROPERTIES LINK_DEPENDS ${kvclient_map})
endfunction()
kv_export(kvclient_shared)
set_target_properties(kvclient_shared PROPERTIES SOVERSION 1)

if(NOT KV_INSTALL)
  return()
endif()

# The same under its name of version 0.1: programs that were linked with that need not be compiled again.
add_library(kvclient_shared_0 SHARED $<TARGET_OBJECTS:kvclient_objects>)
target_link_options(kvclient_shared_0 PRIVATE -Wl,-soname,libkvclient.so.0)
set_target_properties(kvclient_shared_0 PROPERTIES OUTPUT_NAME kvclient SUFFIX .so.0 NO_SONAME ON)
kv_export(kvclient_shared_0)

# The reference is made from the headers; without Python the headers are the reference.
find_package(Python3 COMPONENTS Interpreter QUIET)
if(Python3_Interpreter_FOUND)
  set(kvclient_reference ${PROJECT_BINARY_DIR}/reference/kv.3 ${PROJECT_BINARY_DIR}/reference/kv.html)
  list(TRANSFORM kvclient_headers PREPEND ${PROJECT_SOURCE_DIR}/ OUTPUT_VARIABLE headers)
  file(MAKE_DIRECTORY ${PROJECT_BINARY_DIR}/reference)
  add_custom_command(OUTPUT ${kvclient_reference}
    COMMAND ${Python3_EXECUTABLE} ${PROJECT_SOURCE_DIR}/client/reference.py
      --man ${PROJECT_BINARY_DIR}/reference/kv.3 --html ${PROJECT_BINARY_DIR}/reference/kv.html
      --version ${PROJECT_VERSION} ${headers}
    DEPENDS ${headers} ${PROJECT_SOURCE_DIR}/client/reference.py VERBATIM)
  add_custom_target(kvclient_reference ALL DEPENDS ${kvclient_reference})
  # Whoever installs the library installs the reference, too.
  add_dependencies(kvclient_shared kvclient_reference)
  install(FILES ${PROJECT_BINARY_DIR}/reference/kv.3 DESTINATION ${CMAKE_INSTALL_MANDIR}/man3 COMPONENT client)
  install(FILES ${PROJECT_BINARY_DIR}/reference/kv.html DESTINATION ${CMAKE_INSTALL_DOCDIR} COMPONENT client)
endif()

install(TARGETS kvclient_shared kvclient_static EXPORT flashkv
  LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT client
  ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT client
  INCLUDES DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
install(TARGETS kvclient_shared_0 LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT client)
# <client/kv.h>, as inside the project.
install(FILES ${kvclient_headers} DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}/client COMPONENT client)

# find_package(flashkv)
include(CMakePackageConfigHelpers)
set_target_properties(kvclient_shared PROPERTIES EXPORT_NAME kvclient)
set(cmakedir ${CMAKE_INSTALL_LIBDIR}/cmake/flashkv)
install(EXPORT flashkv NAMESPACE flashkv:: FILE flashkv-targets.cmake DESTINATION ${cmakedir} COMPONENT client)
write_basic_package_version_file(${PROJECT_BINARY_DIR}/flashkv-config-version.cmake COMPATIBILITY SameMajorVersion)
install(FILES deploy/cmake/flashkv-config.cmake ${PROJECT_BINARY_DIR}/flashkv-config-version.cmake
  DESTINATION ${cmakedir} COMPONENT client)

# pkg-config. The prefix follows from where the file lies, so that `cmake --install --prefix` and moved trees are right.
file(RELATIVE_PATH up ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig ${CMAKE_INSTALL_PREFIX})
string(REGEX REPLACE "/$" "" up "${up}")
# No Requires.private: it would make OpenSSL's headers a need of everybody who links the shared library.
list(JOIN SSL_STATIC_LDFLAGS " " KV_PC_SSL)
set(KV_PC_PREFIX "\${pcfiledir}/${up}")
set(KV_PC_LIBDIR "\${pcfiledir}/..")
set(KV_PC_INCLUDEDIR "\${prefix}/${CMAKE_INSTALL_INCLUDEDIR}")
configure_file(client/kvclient.pc.in ${PROJECT_BINARY_DIR}/kvclient.pc @ONLY)
# Also beside the library in the build tree, for trying things without an installation.
set(KV_PC_PREFIX ${PROJECT_SOURCE_DIR})
set(KV_PC_LIBDIR "\${pcfiledir}")
set(KV_PC_INCLUDEDIR "\${prefix}")
configure_file(client/kvclient.pc.in ${PROJECT_BINARY_DIR}/lib/kvclient.pc @ONLY)
install(FILES ${PROJECT_BINARY_DIR}/kvclient.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig COMPONENT client)
