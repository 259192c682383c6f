/* version.h - what this program calls itself, and which Redis it answers as.
 *
 * Clients choose commands by the Redis version: from 8.0 on they expect JSON, search and other modules. */
#ifndef KV_CONFIG_VERSION_H
#define KV_CONFIG_VERSION_H

#define KV_REDIS_VERSION "7.4.7"

/* The commit that this build is from, with "-dirty" if it has changes, or "unknown". */
extern const char version_commit[];

/* The modules whose commands are built in, and the versions whose replies they follow. Clients check for these before
 * they use JSON.*, FT.* or BF.*. */
#define KV_MODULES(X) X("ReJSON", 20800) X("search", 21000) X("bf", 20800)

#endif
