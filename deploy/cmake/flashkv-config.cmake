# find_package(flashkv): the client library, shared as flashkv::kvclient, as an archive as flashkv::kvclient_static.
include(CMakeFindDependencyMacro)
find_dependency(Threads)
include("${CMAKE_CURRENT_LIST_DIR}/flashkv-targets.cmake")

# Without OpenSSL to link with, the archive loads the system's when TLS is first used.
find_package(OpenSSL 3 QUIET)
if(OpenSSL_FOUND)
  set_property(TARGET flashkv::kvclient_static APPEND PROPERTY INTERFACE_LINK_LIBRARIES OpenSSL::SSL)
  set_property(TARGET flashkv::kvclient_static APPEND PROPERTY INTERFACE_LINK_OPTIONS LINKER:-u,kv_ssl_linked)
endif()
