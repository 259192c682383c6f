# Run by `cmake --install`: what depends on the prefix, which only then is certain. The unit starts the kvnode that is
# installed with it, and reads the configuration that is installed with it, unless that exists: it belongs to the
# administrator then.
set(sysconfdir "${KV_SYSCONFDIR}")
if(NOT IS_ABSOLUTE "${sysconfdir}")
  # As GNUInstallDirs has it: what is in /usr is configured in /etc.
  if(CMAKE_INSTALL_PREFIX STREQUAL "/usr" AND sysconfdir STREQUAL "etc")
    set(sysconfdir /etc)
  else()
    set(sysconfdir "${CMAKE_INSTALL_PREFIX}/${sysconfdir}")
  endif()
endif()
foreach(directory bindir docdir libexecdir)
  string(TOUPPER ${directory} upper)
  set(${directory} "${KV_${upper}}")
  if(NOT IS_ABSOLUTE "${${directory}}")
    set(${directory} "${CMAKE_INSTALL_PREFIX}/${${directory}}")
  endif()
endforeach()

foreach(name kvnode.service flashkv-backup.service)
  file(READ "${KV_SOURCE}/deploy/${name}" unit)
  string(REPLACE "/usr/bin/" "${bindir}/" unit "${unit}")
  string(REPLACE "/etc/flashkv/" "${sysconfdir}/flashkv/" unit "${unit}")
  string(REPLACE "/usr/share/doc/flashkv/" "${docdir}/" unit "${unit}")
  # The head tells how to install it by hand, which is done herewith. Last: what it names is no path of the source.
  string(REGEX REPLACE "^(#[^\n]*\n)+" "# A FlashKV node, as ${sysconfdir}/flashkv/kvnode.conf says.\n" unit "${unit}")
  file(WRITE "${KV_BUILD}/install/${name}" "${unit}")
  file(INSTALL "${KV_BUILD}/install/${name}" DESTINATION "${CMAKE_INSTALL_PREFIX}/lib/systemd/system")
endforeach()

# The link has a directory of its own, outside the PATH, so that it neither replaces nor shadows an installed Redis.
cmake_path(RELATIVE_PATH bindir BASE_DIRECTORY "${libexecdir}/flashkv" OUTPUT_VARIABLE relative_bindir)
file(CREATE_LINK "${relative_bindir}/kvnode" "${KV_BUILD}/install/redis-server" SYMBOLIC)
file(INSTALL "${KV_BUILD}/install/redis-server" DESTINATION "${libexecdir}/flashkv")

# kv_install_configuration(NAME [OPTION...])
function(kv_install_configuration name)
  if(EXISTS "$ENV{DESTDIR}${sysconfdir}/flashkv/${name}")
    message(STATUS "Kept as it is: $ENV{DESTDIR}${sysconfdir}/flashkv/${name}")
  else()
    file(INSTALL "${KV_SOURCE}/deploy/${name}" DESTINATION "${sysconfdir}/flashkv" ${ARGN})
  endif()
endfunction()
kv_install_configuration(kvnode.conf)
kv_install_configuration(backup.env FILE_PERMISSIONS OWNER_READ OWNER_WRITE)
