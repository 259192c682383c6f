/* reply_scan.h - reads the replies of upstream sessions without allocating memory.
 *
 * Unlike resp_scan(), the scanner never needs a byte twice and has no limit on depth or length, so a reply of any size
 * can be passed on in pieces. It checks only the framing. */
#ifndef KV_RUNTIME_REPLY_SCAN_H
#define KV_RUNTIME_REPLY_SCAN_H

#include "node/resp/resp.h"

/* All zero: between two replies. */
struct reply_scan {
    uint64_t value_count; /* Values of the reply that follow the current one. */
    uint64_t length;      /* The number in the current header, or the rest of the current string. */
    bool is_negative;
    uint8_t state;
    uint8_t kind; /* enum resp_kind of the current value. */
};

/* Scans the next @bytes of the stream. RESP_OK: the reply ends after @size of them. RESP_MORE: all belong to it. */
enum resp_status reply_scan(struct reply_scan *scan, struct slice bytes, uint64_t *size);

/* These read the next part of a complete reply, or set reader.bad. The first reads an integer that is not negative, or
 * the header of an aggregate. */
uint64_t reply_read_number(struct reader *reader, enum resp_kind kind);
struct slice reply_read_string(struct reader *reader, enum resp_kind kind);
/* Returns the number of bulk strings in @bytes, or 0 if it contains anything else. */
uint64_t reply_count_strings(struct slice bytes);

#endif
