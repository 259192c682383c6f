/* sealed.h - the frame of small files that are read and replaced as a whole: identity, peers, members, users.
 *
 *   0 u64 magic   8 u32 format version, from 1   12 u32 size of the whole file   16 the body
 *   and u64 XXH3-64 of all before */
#ifndef KV_SETUP_SEALED_H
#define KV_SETUP_SEALED_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"
#include "storage/base/err.h"

#define SEALED_SIZE_MAX (64u * KIB) /* of what is read; users has a bound of its own */

/* The body is appended to @out between the two. */
void sealed_begin(struct buf *out, uint64_t magic, uint32_t version);
void sealed_end(struct buf *out);
/* Verifies the frame of a whole file. @body borrows from @bytes. ERR_CORRUPT; ERR_NEWER: above version @newest. */
enum err sealed_open(struct slice bytes, uint64_t magic, uint32_t newest, uint32_t *version,
                     struct slice *body);
/* Reads a sized text of less than @size bytes. */
bool sealed_text(struct reader *reader, char *text, uint64_t size);
/* One line as @message (512 bytes): why a start does without file @name, and what to do. */
void sealed_refusal(const char *name, enum err err, char *message);

#endif
