# What `cmake --install` puts where, by GNUInstallDirs. The client library is in kvclient.cmake.

# kv_program(NAME SECTION SUMMARY SEE): a program and its manual page, which is made of its --help. A page needs Python,
# and a program that runs where it is built.
function(kv_program name section summary see)
  install(TARGETS ${name} RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
  if(NOT Python3_Interpreter_FOUND OR CMAKE_CROSSCOMPILING)
    return()
  endif()
  set(page ${PROJECT_BINARY_DIR}/reference/${name}.${section})
  add_custom_command(OUTPUT ${page}
    COMMAND ${Python3_EXECUTABLE} ${PROJECT_SOURCE_DIR}/deploy/manual.py --section ${section} --summary ${summary}
      --version ${PROJECT_VERSION} --see ${see} --output ${page} $<TARGET_FILE:${name}>
    DEPENDS ${name} ${PROJECT_SOURCE_DIR}/deploy/manual.py VERBATIM)
  set_property(GLOBAL APPEND PROPERTY kv_pages ${page})
  # A part of the programs may be built alone; then the pages of the others are not there.
  install(FILES ${page} DESTINATION ${CMAKE_INSTALL_MANDIR}/man${section} OPTIONAL)
endfunction()

set(documents "README.md and docs/operating/clustering.md in share/doc/flashkv.")
if(TARGET kvnode)
  kv_program(kvnode 8 "FlashKV server, a replicated Redis-compatible key-value store"
    "kvctl(1), kvbench(1), kv(3). ${documents}")
endif()
if(TARGET kvctl)
  kv_program(kvctl 1 "command-line client and administration tool for FlashKV" "kvnode(8), kv(3). ${documents}")
  install(FILES deploy/completion/kvctl.bash DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions RENAME kvctl)
  install(FILES deploy/completion/_kvctl DESTINATION ${CMAKE_INSTALL_DATADIR}/zsh/site-functions)
endif()
if(TARGET kvbench)
  kv_program(kvbench 1 "load generator and benchmark for FlashKV, Redis and etcd" "kvctl(1), kvnode(8). ${documents}")
endif()
get_property(pages GLOBAL PROPERTY kv_pages)
add_custom_target(manuals ALL DEPENDS ${pages})

if(TARGET kvnode)
  install(CODE "
    set(KV_SOURCE [[${PROJECT_SOURCE_DIR}]])
    set(KV_BUILD [[${PROJECT_BINARY_DIR}]])
    set(KV_SYSCONFDIR [[${CMAKE_INSTALL_SYSCONFDIR}]])
    set(KV_BINDIR [[${CMAKE_INSTALL_BINDIR}]])
    set(KV_LIBEXECDIR [[${CMAKE_INSTALL_LIBEXECDIR}]])
    set(KV_DOCDIR [[${CMAKE_INSTALL_DOCDIR}]])
    include([[${PROJECT_SOURCE_DIR}/deploy/cmake/install-node.cmake]])")
  install(PROGRAMS deploy/certs DESTINATION ${CMAKE_INSTALL_BINDIR} RENAME flashkv-certs)
  install(FILES deploy/flashkv.sysusers DESTINATION lib/sysusers.d RENAME flashkv.conf)
  install(FILES deploy/monitoring/alerts.yml deploy/monitoring/dashboard.json deploy/monitoring/prometheus.yml
    DESTINATION ${CMAKE_INSTALL_DATADIR}/flashkv/monitoring)
endif()
foreach(file README.md LICENSE CHANGELOG.md)
  if(EXISTS ${PROJECT_SOURCE_DIR}/${file})
    install(FILES ${file} DESTINATION ${CMAKE_INSTALL_DOCDIR})
  endif()
endforeach()
# Side by side as here, so that the links between them hold.
install(DIRECTORY docs DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(DIRECTORY client/examples DESTINATION ${CMAKE_INSTALL_DOCDIR}/client)
