/* config_inner.h - the option table (config_table.c), as used by config.c. */
#ifndef KV_CONFIG_CONFIG_INNER_H
#define KV_CONFIG_CONFIG_INNER_H

#include <stddef.h>

#include "node/config/config.h"

#define ADVERTISE_VALUES "host:port that others can reach"

enum kind {
    KIND_NAME,
    KIND_LABEL, /* a name; empty: none */
    KIND_PATH,
    KIND_FILE,      /* a path; empty: none */
    KIND_SECRET,    /* never shown; empty: none */
    KIND_LISTENER,  /* struct config_address, or off */
    KIND_ADVERTISE, /* host:port as text, empty until config_finish */
    KIND_CLUSTER,
    KIND_JOIN,
    KIND_NETWORKS,
    KIND_MS,
    KIND_COUNT,
    KIND_US, /* microseconds; -1 means never and is stored as UINT64_MAX */
    KIND_SIZE,
    KIND_MODE, /* file permissions, in octal */
    KIND_FLAG,
    KIND_WORD, /* an enum whose values are indexes into words */
    KIND_EVENTS,
};

struct row {
    struct config_option option;
    enum kind kind;
    size_t offset; /* offset of the field in struct config */
    size_t size;
    uint64_t min;
    uint64_t max;
    const char *words[5]; /* KIND_WORD: the allowed words, then NULL; KIND_COUNT: the word for 0 */
};

extern const struct row config_rows[];
extern const uint32_t config_row_count;

/* ERR_INVALID: a TLS option requires another option; see @message. */
enum err config_tls_related(const struct config *config, char *message);

#endif
