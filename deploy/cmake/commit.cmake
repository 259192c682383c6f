# Writes the commit of the sources as C (node/config/version.h): cmake -D TOP=DIR -D OUT=commit.c -P commit.cmake
# Without git, it comes from the variable KV_COMMIT, or from the file COMMIT of a source archive.
set(commit "$ENV{KV_COMMIT}")
if(commit STREQUAL "" AND EXISTS "${TOP}/.git")
  execute_process(COMMAND git describe --always --abbrev=12 --dirty --exclude=* WORKING_DIRECTORY "${TOP}"
    OUTPUT_VARIABLE commit OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
elseif(commit STREQUAL "" AND EXISTS "${TOP}/COMMIT")
  file(STRINGS "${TOP}/COMMIT" commit LIMIT_COUNT 1)
endif()
if(commit STREQUAL "")
  set(commit unknown)
elseif(NOT commit MATCHES "^[0-9A-Za-z._-]+$")
  message(FATAL_ERROR "'${commit}' is not a commit: correct KV_COMMIT or the file COMMIT")
endif()
# This leaves an unchanged file alone, so that nothing is linked again.
file(CONFIGURE OUTPUT "${OUT}" CONTENT "#include \"node/config/version.h\"\nconst char version_commit[] = \"${commit}\";\n")
