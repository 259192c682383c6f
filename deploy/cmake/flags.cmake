# Compiler and linker flags, carried by one interface target.
include(CheckCCompilerFlag)
include(CheckLinkerFlag)
include(CheckSymbolExists)

check_pie_supported(LANGUAGES C)

add_library(kv_flags INTERFACE)
target_include_directories(kv_flags INTERFACE ${PROJECT_SOURCE_DIR})
target_compile_definitions(kv_flags INTERFACE _GNU_SOURCE KV_VERSION="${PROJECT_VERSION}")
target_compile_options(kv_flags INTERFACE
  -Wall -Wextra -Wpedantic -Wconversion -Wshadow -Wvla -Wunused-result
  -fno-strict-aliasing -fno-omit-frame-pointer -ffunction-sections -fdata-sections
  # Nobody replaces our functions at load time, so that they may be inlined although the code is position-independent.
  -fno-semantic-interposition)
if(CMAKE_C_COMPILER_ID STREQUAL GNU AND CMAKE_C_COMPILER_VERSION VERSION_GREATER_EQUAL 15)
  # Otherwise `= {0}` clears only the first member of a union.
  target_compile_options(kv_flags INTERFACE -fzero-init-padding-bits=unions)
endif()
# A compiler that is newer than these sources may warn of more, which must not stop other people's builds.
set(first_untested_GNU 17)
set(first_untested_Clang 23)
if(PROJECT_IS_TOP_LEVEL AND CMAKE_C_COMPILER_VERSION VERSION_LESS "${first_untested_${CMAKE_C_COMPILER_ID}}")
  target_compile_options(kv_flags INTERFACE -Werror)
endif()
if((NOT KV_OPTIMISE STREQUAL 2 OR CMAKE_BUILD_TYPE STREQUAL Debug) AND CMAKE_C_COMPILER_ID STREQUAL GNU)
  # These warnings are false where gcc does not follow the ranges of values.
  target_compile_options(kv_flags INTERFACE -Wno-format-truncation -Wno-format-overflow -Wno-maybe-uninitialized)
endif()

if(KV_SANITIZE)
  # -g1: a report needs lines, and following every variable through such code takes the compiler long.
  target_compile_options(kv_flags INTERFACE -fsanitize=${KV_SANITIZE} -fno-sanitize-recover=all -g1)
  target_link_options(kv_flags INTERFACE -fsanitize=${KV_SANITIZE})
elseif(NOT CMAKE_BUILD_TYPE STREQUAL "Debug")
  # Hardening that costs next to nothing. A distribution's own -D_FORTIFY_SOURCE gives way to ours.
  target_compile_options(kv_flags INTERFACE -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=3 -fstack-protector-strong)
  set(flags -fstack-clash-protection)
  if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|AMD64")
    list(APPEND flags -fcf-protection)
  elseif(CMAKE_SYSTEM_PROCESSOR MATCHES "aarch64")
    list(APPEND flags -mbranch-protection=standard)
  endif()
  foreach(flag ${flags})
    string(MAKE_C_IDENTIFIER "has${flag}" has)
    check_c_compiler_flag(${flag} ${has})
    if(${has})
      target_compile_options(kv_flags INTERFACE ${flag})
    endif()
  endforeach()
  target_link_options(kv_flags INTERFACE -Wl,-z,relro -Wl,-z,now -Wl,-z,noexecstack)

  # Packed relocations make kvnode 0.5 MB smaller. A newer linker also packs them for a glibc that cannot load them.
  check_symbol_exists(DT_RELR elf.h has_relr_loader)
  check_linker_flag(C -Wl,--fatal-warnings,-z,pack-relative-relocs has_relr_linker)
  if(has_relr_loader AND has_relr_linker)
    set(kv_pack_relocations -Wl,-z,pack-relative-relocs)
  endif()
endif()

if(KV_FUZZ)
  if(NOT CMAKE_C_COMPILER_ID MATCHES "Clang")
    message(FATAL_ERROR "KV_FUZZ needs clang: use --preset fuzz")
  endif()
  # Counts edges everywhere, so that the fuzzer sees into the libraries too.
  target_compile_options(kv_flags INTERFACE -fsanitize=fuzzer-no-link)
endif()
